package convert

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// The ConfigMap of addresses and Services that the controller reads.
const (
	mapNamespace = "fairlead-system"
	mapName      = "fairlead-vips"
)

// keepalivedKey is a key of kube-keepalived-vip: an address with an optional index in front and an
// optional interface behind. The index distinguishes keys with the same address.
var keepalivedKey = regexp.MustCompile(`^(?:\w+-)?([a-fA-F0-9.:]+)(?:@(.+))?$`)

// keepalivedAddress parses a key. IPv6 addresses may contain "-" instead of ":", because keys of a
// ConfigMap cannot contain ":".
func keepalivedAddress(key string) (addr netip.Addr, iface string, ok bool) {
	addr, err := netip.ParseAddr(strings.ReplaceAll(key, "-", ":"))
	if err != nil {
		match := keepalivedKey.FindStringSubmatch(key)
		if match == nil {
			return netip.Addr{}, "", false
		}
		iface = match[2]
		addr, err = netip.ParseAddr(match[1])
	}
	return addr, iface, err == nil && addr.Zone() == "" && !addr.Is4In6()
}

func ownsKeepalived(o *object) bool {
	return o.hasKey(func(key string) bool {
		_, _, ok := keepalivedAddress(key)
		return ok
	})
}

func convertKeepalived(c *collector, objects []*object) {
	lines := map[string][]string{}
	for _, o := range objects {
		for _, field := range o.get("data").fields() {
			keepalivedEntry(field, lines)
		}
	}
	if len(lines) == 0 {
		return
	}
	c.result.Map = &corev1.ConfigMap{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: metav1.ObjectMeta{Namespace: mapNamespace, Name: mapName},
		Data:       map[string]string{},
	}
	balances := false
	for name, services := range lines {
		c.result.Map.Data[name] = strings.Join(unique(services), "\n")
		balances = balances || len(services) > 0
	}
	if balances {
		c.noteBalancing()
	}
}

// noteBalancing names what kube-keepalived-vip does for every Service, without a setting (see
// rootfs/keepalived.tmpl there).
func (c *collector) noteBalancing() {
	object := "ConfigMap/" + mapNamespace + "/" + mapName
	c.result.Notes = append(c.result.Notes,
		Note{Object: object, Problem: "kube-keepalived-vip sends a client to the same pod for 1800 s " +
			"(persistence_timeout), and Fairlead does not",
			Remedy: "set sessionAffinity: ClientIP in Services that need it"},
		Note{Object: object, Problem: "kube-keepalived-vip uses the scheduler wlc, and Fairlead mh",
			Remedy: "to keep wlc, set spec.scheduler of the VIPPool, but connections then end when a VIP " +
				"moves"},
		Note{Object: object, Problem: "kube-keepalived-vip checks pods by TCP (TCP_CHECK), and Fairlead " +
			"trusts the readiness that Kubernetes reports",
			Remedy: "to check pods as well, set spec.healthCheck of the VIPPool"})
}

// keepalivedEntry adds an address and its Services to lines.
func keepalivedEntry(field *node, lines map[string][]string) {
	addr, iface, ok := keepalivedAddress(field.name)
	if !ok {
		field.note("is not an address",
			"the entry is left out; write IPv4 (192.0.2.10), or IPv6 with - instead of :")
		return
	}
	if iface != "" {
		field.noteValue(iface, "names an interface, but Fairlead sets interfaces per pool",
			"add it to spec.interfaces of the pool with the address")
	}
	name := viprequest.VIPName(addr)
	entries := strings.FieldsFunc(field.text(), func(r rune) bool { return r == '\n' || r == ',' })
	entries = slices.DeleteFunc(entries, func(entry string) bool {
		return strings.TrimSpace(entry) == ""
	})
	if len(entries) == 0 {
		field.note("names no Service, so all ports of the address are open to programs of the nodes",
			"remove the key, unless such programs use the address")
		if _, ok := lines[name]; !ok {
			lines[name] = nil // an address without a Service
		}
		return
	}
	for _, entry := range entries {
		entry = strings.TrimSpace(entry)
		method, err := checkEntry(entry)
		if err != nil {
			field.noteValue(entry, err.Error(),
				"the line is left out; write namespace/service, or namespace/service:NAT")
			continue
		}
		switch method {
		case "DR":
			field.noteValue(entry, "requests DR",
				"used for pods on the host network that listen on the Service port; other pods "+
					"use NAT")
		case "PROXY":
			field.noteValue(entry, "requests the PROXY protocol, which needs the relay",
				"add it by kubectl apply -k manifests/relay, or by relay.enabled=true in the values of the chart")
		}
		lines[name] = append(lines[name], entry)
	}
}

// checkEntry parses namespace/service[:method]. The method may be missing.
func checkEntry(entry string) (method string, err error) {
	service, method, named := strings.Cut(entry, ":")
	namespace, name, ok := strings.Cut(service, "/")
	if !ok || len(validation.IsDNS1123Label(namespace)) > 0 ||
		len(validation.IsDNS1123Label(name)) > 0 {
		return "", errors.New("does not name a Service")
	}
	if named && !slices.Contains([]string{"NAT", "DR", "PROXY"}, method) {
		return "", fmt.Errorf("has the unknown method %q", method)
	}
	return method, nil
}
