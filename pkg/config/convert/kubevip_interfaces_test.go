package convert

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
)

// chooseAmongCards chooses as a node does that has two interfaces with subnets, and one without.
func chooseAmongCards(addr netip.Addr, allowed []string) []string {
	subnets := func(texts ...string) []netip.Prefix { return model.Map(texts, netip.MustParsePrefix) }
	name, _ := nodeinfo.InterfaceFor([]model.Interface{
		{Name: "eth0", Prefixes: subnets("10.0.0.0/24", "fd00::/64")},
		{Name: "stor", Prefixes: subnets("10.9.0.0/24", "fd09::/64")},
		{Name: "Pub.7"},
	}, addr, allowed)
	return []string{name}
}

func TestAddressesStayOnTheInterfacesOfTheirServices(t *testing.T) {
	const (
		ranges    = "10.0.0.1-10.0.0.9,10.9.0.1-10.9.0.9,fd09::1-fd09::9,192.0.2.1-192.0.2.9"
		configMap = "{apiVersion: v1, kind: ConfigMap, metadata: {name: kv}, data: {%s}}"
		onEth0    = "range-global: '" + ranges + "', interface-global: eth0"
		metalLB   = "{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan}, spec: {addresses: [10.0.0.0/28]}}"
		byBGP     = "\n---\n{apiVersion: v1, kind: Pod, metadata: {name: kv}, spec: {containers: [{image: kube-vip, args: [--bgp, --services]}]}}"
	)
	kubeVIP := func(data string) string { return fmt.Sprintf(configMap, data) }
	for name, test := range map[string]struct {
		input string
		// services has ADDRESS=INTERFACE for each Service.
		services, pools, note string
		noSpeaker             bool
	}{
		"a second subnet":      {input: kubeVIP(onEth0), services: "10.9.0.1=stor 10.9.0.2=stor", pools: "kv-global [eth0 stor]", note: "stor was added"},
		"a second IPv6 subnet": {input: kubeVIP(onEth0), services: "fd09::1=stor", pools: "kv-global [eth0 stor]", note: "Service shop/s0"},
		"the pool's interface": {input: kubeVIP(onEth0), services: "10.0.0.1=eth0 10.0.0.2=", pools: "kv-global [eth0]"},
		"the default suffices": {input: kubeVIP("range-global: '" + ranges + "'"), services: "10.9.0.1=stor", pools: "kv-global []"},
		"an interface without a subnet": {input: kubeVIP(onEth0), services: "192.0.2.1=Pub.7 192.0.2.2=Pub.7",
			pools: "kv-global [eth0] without [192.0.2.1-192.0.2.2]; kv-global-pub-7 [Pub.7]", note: "VIPPool/kv-global-pub-7 was added"},
		"the subnet of another interface": {input: kubeVIP(onEth0), services: "10.9.0.1=eth0 10.9.0.2=stor",
			pools: "kv-global [eth0 stor] without [10.9.0.1]; kv-global-eth0 [eth0]", note: "VIPPool/kv-global-eth0 was added"},
		"no speaker": {input: kubeVIP(onEth0), services: "10.9.0.1=stor", noSpeaker: true,
			pools: "kv-global [eth0] without [10.9.0.1]; kv-global-stor [stor]", note: "VIPPool/kv-global-stor was added"},
		"auto": {input: kubeVIP(onEth0), services: "10.9.0.1=auto 10.0.0.1=auto 192.0.2.1=auto",
			pools: "kv-global [eth0] without [10.9.0.1]; kv-global-auto []", note: "VIPPool/kv-global-auto was added"},
		"the pool's only address": {input: kubeVIP("cidr-shop: 192.0.2.1/32"), services: "192.0.2.1=Pub.7",
			pools: "kv-shop [Pub.7]", note: "spec.interfaces was changed"},
		"an address that ends in .0": {input: kubeVIP("cidr-global: 192.0.2.0/24"), services: "192.0.2.0=Pub.7",
			pools: "kv-global [] without [192.0.2.0]; kv-global-static [Pub.7]", note: "spec.interfaces was changed"},
		"a shared address": {input: kubeVIP(onEth0), services: "10.9.0.1=stor 10.9.0.1=eth0", pools: "kv-global [eth0 stor]", note: "shop/s0 shares 10.9.0.1"},
		"an invalid name":  {input: kubeVIP(onEth0), services: "10.9.0.1=a,b", pools: "kv-global [eth0]", note: "not a valid interface name"},
		"outside the pool": {input: kubeVIP(onEth0), services: "10.9.0.77=stor", pools: "kv-global [eth0]"},
		"BGP":              {input: kubeVIP("range-global: '"+ranges+"'") + byBGP, services: "10.0.0.1=lo", pools: "kv-global []"},
		"MetalLB":          {input: metalLB, services: "10.0.0.1=stor", pools: "lan []"},
	} {
		result, err := Convert(Input{Name: name, YAML: []byte(test.input)})
		if err != nil {
			t.Fatal(err)
		}
		var used []ServiceAddress
		for i, service := range strings.Fields(test.services) {
			addr, card, _ := strings.Cut(service, "=")
			used = append(used, ServiceAddress{fmt.Sprint("shop/s", i), map[string]string{annotationInterface: " " + card}, netip.MustParseAddr(addr)})
		}
		choose := chooseAmongCards
		if test.noSpeaker {
			choose = func(netip.Addr, []string) []string { return nil }
		}

		result.KeepAvoidedAddresses(used)
		notes := strings.Join(result.KeepServiceInterfaces(used, choose), "\n")
		if got := describePoolInterfaces(result); got != test.pools {
			t.Errorf("%s: got the pools %q, want %q", name, got, test.pools)
		}
		if (notes == "") != (test.note == "") || !strings.Contains(notes, test.note) {
			t.Errorf("%s: got the notes %q, want %q", name, notes, test.note)
		}
	}
}

func describePoolInterfaces(result Result) string {
	var texts []string
	for _, pool := range result.Pools {
		text := fmt.Sprint(pool.Name, " ", pool.Spec.Interfaces)
		if len(pool.Spec.Exclude) > 0 {
			text += fmt.Sprint(" without ", pool.Spec.Exclude)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "; ")
}
