package viprequest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func withRanges(ranges ...string) func(*corev1.Service) {
	return func(svc *corev1.Service) { svc.Spec.LoadBalancerSourceRanges = ranges }
}

// manyRanges returns sorted subnets that cannot be merged.
func manyRanges(count int) (ranges []string) {
	for i := range count {
		ranges = append(ranges, fmt.Sprintf("100.%d.%d.128/25", 100+i/256, i%256))
	}
	return ranges
}

func TestOnlyListedClientsAreAllowed(t *testing.T) {
	const annotation = corev1.AnnotationLoadBalancerSourceRangesKey
	many := manyRanges(1000)
	for name, test := range map[string]struct {
		edits   []func(*corev1.Service)
		want    []string
		problem string
	}{
		"leading zeros are decimal": {edits: edits(withRanges("10.088.0.0/024")), want: []string{"10.88.0.0/24"}},
		"an IPv4-mapped address":    {edits: edits(withRanges("::ffff:10.88.0.0/120")), want: []string{"10.88.0.0/24"}},
		"a typo in the first list":  {edits(withRanges("10.1.0.0/16", "10.2.0/16")), []string{"10.1.0.0/16"}, `"10.2.0/16" is not a CIDR`},
		"nothing but a typo":        {edits(withRanges("10.2.0/16")), []string{"0.0.0.0/32"}, "is not a CIDR"},
		"a typo beside all of IPv6": {edits(withRanges("::/0", "10.2.0/16")), []string{"0.0.0.0/32"}, "is not a CIDR"},
		"a typo keeps no removed range": {edits(withRanges("10.1.0.0/16", "10.3.0.0/16"), withRanges("10.1.0.0/16", "x", "10.5.0.0/16")),
			[]string{"10.1.0.0/16", "10.5.0.0/16"}, "is not a CIDR"},
		"the annotation":      {edits: edits(annotate(annotation, "10.3.0.0/16, 10.1.0.0/16")), want: []string{"10.1.0.0/16", "10.3.0.0/16"}},
		"a long annotation":   {edits: edits(annotate(annotation, strings.Join(many, ","))), want: many},
		"an empty annotation": {edits: edits(annotate(annotation, " "))},
		"the field wins":      {edits: edits(annotate(annotation, "0.0.0.0/0"), withRanges("10.1.0.0/16")), want: []string{"10.1.0.0/16"}},
		"a typo in the annotation": {edits(annotate(annotation, "10.1.0.0/16,x")), []string{"10.1.0.0/16"},
			"annotation " + annotation + ` "x" is not a CIDR`},
	} {
		t.Run(name, func(t *testing.T) {
			request, frontends := frontendsAfter(service(), test.edits...)
			if got := frontends[0].SourceRanges; !slices.Equal(got, test.want) {
				t.Errorf("source ranges %v, want %v", got, test.want)
			}
			if err := request.Err(); (err == nil) != (test.problem == "") || err != nil && !strings.Contains(err.Error(), test.problem) {
				t.Errorf("error %v, want %q", err, test.problem)
			}
			if len(request.Notices) > 0 {
				t.Errorf("notices %q", request.Notices)
			}
		})
	}
}

func edits(list ...func(*corev1.Service)) []func(*corev1.Service) { return list }

func TestAListThatIsTooLargeAppliesInPart(t *testing.T) {
	for name, test := range map[string]struct {
		portRanges   string
		listed, want int
	}{
		"one port":                {"", 35_000, 30_000},
		"a port and a port range": {"100-199", 20_000, 15_000},
	} {
		t.Run(name, func(t *testing.T) {
			svc := service(annotate(AnnotationPortRanges, test.portRanges), withRanges("203.0.113.0/24", "198.51.100.0/24"))
			svc.Spec.Ports = []corev1.ServicePort{{Port: 80}}
			request, frontends := frontendsAfter(svc, withRanges(append([]string{"203.0.113.0/24"}, manyRanges(test.listed)...)...))
			if err := request.Err(); err == nil || !strings.Contains(err.Error(), "are too many") {
				t.Errorf("error %v", err)
			}
			want := append(manyRanges(test.want-1), "203.0.113.0/24")
			if got := frontends[0].SourceRanges; !slices.Equal(got, want) {
				t.Errorf("%d source ranges, the last of them %s; want %d", len(got), got[len(got)-1], len(want))
			}
		})
	}
}

func TestSourceRangesFitIntoASharedVIP(t *testing.T) {
	svc := service(withRanges(manyRanges(20_000)...))
	svc.Spec.Ports = []corev1.ServicePort{{Port: 80}}
	others := slices.Repeat([]v1alpha1.Frontend{{Service: v1alpha1.ServiceReference{Name: "other"}, SourceRanges: manyRanges(20_000)}}, 3)
	vip := &v1alpha1.VIP{Name: heldAddress}
	vip.Spec.Frontends = append(slices.Clone(others), v1alpha1.Frontend{
		Service: v1alpha1.ServiceReference{Namespace: svc.Namespace, Name: svc.Name}, Port: 80, Protocol: corev1.ProtocolTCP,
	})
	request := reconcile(svc, vip)
	text, err := json.Marshal(slices.Concat(others, vip.Spec.Frontends))
	if count := len(vip.Spec.Frontends[0].SourceRanges); err != nil || count < 1000 || len(text) > maxVIPSize || request.Err() == nil {
		t.Errorf("%d source ranges in %d bytes, with the errors %v and %v", count, len(text), request.Err(), err)
	}
}
