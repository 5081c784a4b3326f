package bench

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// BenchmarkBesideIPTables measures Masquerade against kube-proxy's default mode while the number of Services grows
// (make bench-iptables). Both nodes have kube-proxy with all Services, and the holder has a backend pod.
//
// iptables tries a rule for each Service in turn, so kube-proxy gets the Service in the middle of its chain. The Services
// have one port and only a cluster IP, which makes the fewest rules.
func BenchmarkBesideIPTables(b *testing.B) {
	sizes := strings.Fields(os.Getenv("FAIRLEAD_SIZES"))
	if len(sizes) == 0 {
		b.Skip("needs FAIRLEAD_SIZES: run make bench-iptables")
	}
	s, _ := connect(b)
	c := packetbedWithPods(b, s, nodeFar, nodeHolder)
	c.families = []ipFamily{ipv4}
	c.removeFairlead(b, nodeFar)
	c.removeFairlead(b, nodePlain)
	holder := c.holderEntry(b, "today", nodeHolder)
	made := 0
	for _, text := range sizes {
		size, err := strconv.Atoi(text)
		must(b, err)
		forEach(b, made, size, c.addClusterIP)
		made = size
		b.Run("services="+text, func(b *testing.B) {
			c.awaitServiceRules(b, nodeHolder, size)
			rules := c.awaitServiceRules(b, nodePlain, size)
			middle := rules[size/2]
			_, err := c.Output(b.Context(), "client", "ip", "route", "replace", middle.String(), "via", c.addressesOf(b, nodePlain)[ipv4].String())
			must(b, err)
			c.compareBursts(b, "new", []duel{{"today", holder.far, addressPair{ipv4: middle}, [2]string{farPod, farPod}}})
		})
	}
}

// addClusterIP creates a Service that leads to the closed port of the pod on nodeFar.
func (c *packetbed) addClusterIP(ctx context.Context, number int) error {
	name := fmt.Sprint("other-", number)
	_, err := c.Core.DiscoveryV1().EndpointSlices(scenario.Namespace).Create(ctx, &discoveryv1.EndpointSlice{
		Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: name},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Port: new(int32(portClosed))}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{c.ends[farPod][ipv4].String()}}},
	}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	_, err = c.Core.CoreV1().Services(scenario.Namespace).Create(ctx, &corev1.Service{
		Name: name, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: portClosed}}},
	}, metav1.CreateOptions{})
	return err
}

var clusterIPRule = regexp.MustCompile(`-d (\S+)/32 .*/other-\d+ cluster IP`)

// awaitServiceRules waits until kube-proxy of a node has all Services, and returns their addresses in the order of its rules.
func (c *packetbed) awaitServiceRules(b *testing.B, node string, count int) (addresses []netip.Addr) {
	b.Helper()
	for deadline := time.Now().Add(manyWait); len(addresses) < count; time.Sleep(2 * time.Second) {
		if time.Now().After(deadline) {
			b.Fatalf("kube-proxy of %s has %d of %d Services after %v", node, len(addresses), count, manyWait)
		}
		rules, err := c.Output(b.Context(), node, "iptables", "-t", "nat", "-S", "KUBE-SERVICES")
		must(b, err)
		addresses = nil
		for _, match := range clusterIPRule.FindAllStringSubmatch(rules, -1) {
			addresses = append(addresses, netip.MustParseAddr(match[1]))
		}
	}
	return addresses
}
