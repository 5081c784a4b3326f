package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/convert"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller"
)

func annotate(key, value string) func(*corev1.Service) {
	return func(service *corev1.Service) {
		if service.Annotations == nil {
			service.Annotations = map[string]string{}
		}
		service.Annotations[key] = value
	}
}

// wantService waits until the condition of a Service contains all parts. The condition reads
// "status reason: message".
func wantService(t *testing.T, s *scenario.Scenario, name string, parts ...string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, name,
			metav1.GetOptions{})
		if err != nil {
			return err
		}
		return checkCondition(service.Status.Conditions, controller.ServiceAllocated, parts)
	}))
}

// wantVIP waits until a condition of a VIP contains all parts, and returns the VIP.
func wantVIP(
	t *testing.T, s *scenario.Scenario, name, kind string, parts ...string,
) *v1alpha1.VIP {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	var vip *v1alpha1.VIP
	must(t, scenario.Until(ctx, func() (err error) {
		vip, err = s.Fairlead.FairleadV1alpha1().VIPs().Get(ctx, name,
			metav1.GetOptions{})
		if err != nil {
			return err
		}
		return checkCondition(vip.Status.Conditions, kind, parts)
	}))
	return vip
}

func checkCondition(conditions []metav1.Condition, kind string, parts []string) error {
	condition := meta.FindStatusCondition(conditions, kind)
	if condition == nil {
		return fmt.Errorf("there is no condition %s", kind)
	}
	text := fmt.Sprintf("%s %s: %s", condition.Status, condition.Reason, condition.Message)
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("condition %s is %q, want %q", kind, text, part)
		}
	}
	return nil
}

// waitForDeletion waits until a VIPPool does not exist.
func waitForDeletion(t *testing.T, s *scenario.Scenario, pool string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		_, err := s.Fairlead.FairleadV1alpha1().VIPPools().Get(ctx, pool, metav1.GetOptions{})
		if err == nil {
			return fmt.Errorf("VIPPool %s exists", pool)
		}
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	}))
}

// TestARenamedPoolLosesNoRequest replaces a pool by a pool with another name, while a client sends
// requests to an address.
func TestARenamedPoolLosesNoRequest(t *testing.T) {
	s, ctx := connect(t)
	// Of two pools that were created in the same second, the first name counts as the older one.
	pools := 0
	createPool := func() string {
		pools++
		name := fmt.Sprint("renamed-", pools)
		_, err := s.CreatePool(ctx, name, "10.87.101.0/28", "fd87::101:0/124")
		must(t, err)
		t.Cleanup(func() {
			err := s.Fairlead.FairleadV1alpha1().VIPPools().Delete(context.Background(), name, metav1.DeleteOptions{})
			if !apierrors.IsNotFound(err) {
				must(t, err)
			}
		})
		return name
	}
	pool := createPool()
	addresses := webService(t, s, "renamed", "n1")
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	retryOnStall(t, func() (failed error) {
		probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{Every: 20 * time.Millisecond}, scenario.URLs(addresses)...)
		must(t, err)
		must(t, scenario.Until(ctx, probe.Up))
		before := pool
		pool = createPool()
		waitForPool(t, s, pool, v1alpha1.PoolReasonOverlap)
		must(t, s.Fairlead.FairleadV1alpha1().VIPPools().Delete(ctx, before, metav1.DeleteOptions{}))
		waitForDeletion(t, s, before)
		wantService(t, s, "renamed", addresses[0].String(), pool)
		summaries, err := probe.Stop()
		must(t, err)
		for _, seen := range summaries {
			failed = errors.Join(failed, checkProbe(seen))
		}
		return failed
	})
}

// TestServicesShareAnAddressOnDisjointPorts creates two Services on one address, and deletes the
// first Service. The second Service must still answer.
func TestServicesShareAnAddressOnDisjointPorts(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	share := annotate(viprequest.AnnotationShareKey, "front")
	create := func(name string, port int32) []netip.Addr {
		must(t, s.AddWebPods(ctx, name, "n1"))
		_, err := s.CreateService(ctx,
			scenario.Service(name, share, func(service *corev1.Service) {
				service.Spec.Ports[0].Port = port
			}))
		must(t, err)
		addresses, err := s.Addresses(withTimeout(ctx, t), name, 2)
		must(t, err)
		return addresses
	}
	first, second := create("share-one", 80), create("share-two", 81)
	if first[0] != second[0] || first[1] != second[1] {
		t.Errorf("the Services have %v and %v, want the same addresses", first, second)
	}
	for _, addr := range first {
		for port, name := range map[int]string{80: "share-one", 81: "share-two"} {
			answer := s.WaitForAnswer(t, "client", addr, port)
			if !strings.HasPrefix(answer, name) {
				t.Errorf("port %d of VIP %s is answered by %s", port, addr, answer)
			}
		}
	}
	must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "share-one",
		metav1.DeleteOptions{}))
	for _, addr := range first {
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			if _, err := s.Output(ctx, "client", "curl", "-s", "--max-time", "1",
				scenario.URL(addr, 80)); err == nil {
				return errors.New("the deleted Service answers")
			}
			return nil
		}))
		s.WaitForAnswer(t, "client", addr, 81)
	}
	must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "share-two",
		metav1.DeleteOptions{}))
	must(t, s.DeletePod(ctx, "share-one-1"))
	must(t, s.DeletePod(ctx, "share-two-1"))
	must(t, s.WaitUntilRemoved(withTimeout(ctx, t), first...))
}

func TestAReservationKeepsAnAddressBetweenServices(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	vips := s.Fairlead.FairleadV1alpha1().VIPs()
	_, err := vips.Create(ctx, &v1alpha1.VIP{Name: "shop"},
		metav1.CreateOptions{})
	must(t, err)
	addr := netip.MustParseAddr(wantVIP(t, s, "shop", v1alpha1.VIPBound,
		"True AddressReserved").Spec.Address)
	for _, name := range []string{"claims-first", "claims-second"} {
		t.Run(name, func(t *testing.T) {
			must(t, s.AddWebPods(ctx, name, "n1"))
			temporaryService(t, s, name, func(service *corev1.Service) {
				scenario.IPv4Only(service)
				annotate(viprequest.AnnotationAddresses, addr.String())(service)
			})
			s.WaitForAnswer(t, "client", addr, 80)
			must(t, s.DeletePod(ctx, name+"-1"))
		})
		wantVIP(t, s, viprequest.VIPName(addr), v1alpha1.VIPHeld)
	}
	for name, address := range map[string]string{
		"10.87.112.1": "10.87.112.2", "fd87-0000-0000-0000-0000-0000-0112-0001": "",
	} {
		object := &v1alpha1.VIP{
			Name: name, Spec: v1alpha1.VIPSpec{Address: address},
		}
		if _, err := vips.Create(ctx, object, metav1.CreateOptions{}); err == nil ||
			!strings.Contains(err.Error(), "named after an address") {
			t.Errorf("VIP %s with address %q: error %v", name, address, err)
		}
	}
	must(t, vips.Delete(ctx, "shop", metav1.DeleteOptions{}))
	must(t, s.WaitUntilRemoved(withTimeout(ctx, t), addr))
}

// TestConvertedObjectsAreAccepted converts the configurations of other load balancers, which are the
// cases of package convert. The API server must accept the pools, the reservations and the
// ConfigMaps.
func TestConvertedObjectsAreAccepted(t *testing.T) {
	s, ctx := connect(t)
	files, err := filepath.Glob("../../pkg/config/convert/testdata/cases/*.yaml")
	must(t, err)
	dry, accepted := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}, 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		var cases []struct{ Name, Input string }
		must(t, yaml.Unmarshal(text, &cases))
		for _, tc := range cases {
			result, err := convert.Convert(convert.Input{Name: tc.Name, YAML: []byte(tc.Input)})
			if err != nil {
				continue // a case of invalid input
			}
			var errs []error
			for i := range result.Pools {
				_, err := s.Fairlead.FairleadV1alpha1().VIPPools().Create(ctx, &result.Pools[i], dry)
				errs = append(errs, err)
			}
			for i := range result.Reservations {
				_, err := s.Fairlead.FairleadV1alpha1().VIPs().Create(ctx, &result.Reservations[i], dry)
				errs = append(errs, err)
			}
			if m := result.Map; m != nil {
				_, err := s.Core.CoreV1().ConfigMaps(m.Namespace).Create(ctx, m, dry)
				errs = append(errs, err)
			}
			if err := errors.Join(errs...); err != nil {
				t.Errorf("%s: %v", tc.Name, err)
			}
			accepted += len(errs)
		}
	}
	if accepted == 0 {
		t.Error("no case has a result")
	}
}
