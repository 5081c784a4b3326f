package convert

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/version"
)

// The ConfigMap of addresses and Services that the controller reads.
const (
	mapNamespace = "fairlead-system"
	mapName      = "fairlead-vips"
)

// keepalivedKey matches a key in kube-keepalived-vip's ConfigMap: [INDEX-]ADDRESS[@INTERFACE]. The index distinguishes
// keys with the same address.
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
		APIVersion: "v1", Kind: "ConfigMap",
		Namespace: mapNamespace, Name: mapName,
		Data: map[string]string{},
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

// noteBalancing adds notes for the load balancing behavior that kube-keepalived-vip hard-codes for every Service (in
// its rootfs/keepalived.tmpl), and that Fairlead does not have by default.
func (c *collector) noteBalancing() {
	object := "ConfigMap/" + mapNamespace + "/" + mapName
	c.result.Notes = append(c.result.Notes,
		Note{Object: object, Problem: "kube-keepalived-vip sends each client to the same pod for 1800 s (persistence_timeout), but " +
			"Fairlead does not",
			Remedy: "set spec.sessionAffinity to ClientIP on the Services that need this"},
		Note{Object: object, Problem: "kube-keepalived-vip uses the wlc scheduler, but Fairlead uses mh by default",
			Remedy: "to keep wlc, set spec.scheduler of the VIPPool. With wlc and forwarding Direct, open connections break when a VIP moves"},
		Note{Object: object, Problem: "kube-keepalived-vip runs TCP health checks on pods (TCP_CHECK), but Fairlead relies " +
			"on pod readiness",
			Remedy: "to run health checks as well, set spec.healthCheck of the VIPPool"})
}

// keepalivedEntry converts one key of kube-keepalived-vip's ConfigMap. It appends the Services in the key's value to
// the map lines, whose key is the name of the address's VIP object.
func keepalivedEntry(field *node, lines map[string][]string) {
	addr, iface, ok := keepalivedAddress(field.name)
	if !ok {
		field.note("does not have an IP address as its key",
			"the entry is not converted. Use an IPv4 address, or an IPv6 address with dashes instead of colons")
		return
	}
	if iface != "" {
		field.noteValue(iface, "specifies an interface, but Fairlead configures interfaces per pool",
			"add the interface to spec.interfaces of the VIPPool that contains the address")
	}

	name := viprequest.VIPName(addr)
	entries := strings.FieldsFunc(field.text(), func(r rune) bool { return r == '\n' || r == ',' })
	entries = slices.DeleteFunc(entries, func(entry string) bool {
		return strings.TrimSpace(entry) == ""
	})
	if len(entries) == 0 {
		field.note("does not list a Service, so clients can reach every port of the node through this address",
			"remove the entry unless clients use this address to reach servers that run directly on the nodes")
		if _, ok := lines[name]; !ok {
			lines[name] = nil // keep the address although it has no Service
		}
		return
	}

	for _, entry := range entries {
		entry = strings.TrimSpace(entry)
		method, err := checkEntry(entry)
		if err != nil {
			field.noteValue(entry, err.Error(),
				"the line is not converted. Use the format namespace/service or namespace/service:NAT")
			continue
		}

		switch method {
		case "DR":
			field.noteValue(entry, "requests direct routing (DR)",
				"Fairlead uses direct routing only for hostNetwork pods that listen on the Service port. Other pods use NAT")
		case "PROXY":
			field.noteValue(entry, "requests the PROXY protocol, which requires Fairlead's relay",
				"install the relay with the Helm value relay.enabled=true, or with \"kubectl apply -f relay.yaml\" "+
					version.LinkDocs("(docs/tasks/proxy-protocol.md)"))
		}
		lines[name] = append(lines[name], entry)
	}
}

// checkEntry validates a reference of the form namespace/service[:method], and returns its forwarding method, or "" if
// it names none.
func checkEntry(entry string) (method string, err error) {
	service, method, named := strings.Cut(entry, ":")
	namespace, name, ok := strings.Cut(service, "/")
	if !ok || len(validation.IsDNS1123Label(namespace)) > 0 ||
		len(validation.IsDNS1123Label(name)) > 0 {
		return "", errors.New("is not a valid reference to a Service")
	}
	if named && !slices.Contains([]string{"NAT", "DR", "PROXY"}, method) {
		return "", fmt.Errorf("has the unknown forwarding method %q", method)
	}
	return method, nil
}
