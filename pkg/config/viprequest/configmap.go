package viprequest

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Mapping is the set of Services that a ConfigMap maps to one address.
type Mapping struct {
	Addr netip.Addr
	// Keys are the data keys that name the address, for messages.
	Keys []string
	// Targets are in the order of their lines.
	Targets []Target
	// BadLines has the error of each invalid line of the address.
	BadLines []string
	// Incomplete is true if a line has an invalid Service name, so that a Service may be missing from Targets.
	Incomplete bool
	// EmptyValue is true if the entry has no Service. The address is then meant for programs that run directly on the
	// nodes.
	EmptyValue bool
}

// OpensPorts reports whether all ports of the address are open to programs on the node that holds it. A value that
// contains only comments does not open them, because a user may just have commented out a Service.
func (m *Mapping) OpensPorts() bool {
	return m.EmptyValue && len(m.Targets) == 0 && len(m.BadLines) == 0
}

// Target is one Service on an address, with all its ports.
type Target struct {
	Key     string // data key of the line
	Service types.NamespacedName
	Method  Method
	// invalid is true if the line has an error, so that Method cannot be relied on.
	invalid bool
}

// AddStoredTargets keeps a typo in the ConfigMap from removing a Service from its address. If a line has an invalid
// Service name, it adds to m.Targets every Service that this ConfigMap has already put on the VIP object. It adds all
// of them, because the VIP does not record which Service came from which line.
func (m *Mapping) AddStoredTargets(vip *v1alpha1.VIP, configMap string) {
	for _, f := range vip.Spec.Frontends {
		if m.Incomplete && f.ConfigMap == configMap {
			m.addTarget(Target{Key: m.Keys[0], Service: types.NamespacedName{Namespace: f.Service.Namespace, Name: f.Service.Name}, invalid: true})
		}
	}
}

// addTarget adds a Service to Targets. If several lines list the same Service, the first valid one applies.
func (m *Mapping) addTarget(target Target) {
	switch at := slices.IndexFunc(m.Targets, func(t Target) bool { return t.Service == target.Service }); {
	case at < 0:
		m.Targets = append(m.Targets, target)
	case m.Targets[at].invalid && !target.invalid:
		m.Targets[at] = target
	}
}

// Method is how kube-keepalived-vip forwards packets to a Service's endpoints.
type Method string

// The forwarding methods. TUN exists in keepalived, but not in kube-keepalived-vip.
const (
	MethodDefault Method = ""      // use the forwarding mode of the Service or the pool
	MethodNAT     Method = "NAT"   // masquerading (SNAT), for all endpoints
	MethodDR      Method = "DR"    // direct server return (DSR): the endpoints must have the VIP configured
	MethodTUN     Method = "TUN"   // DSR through a tunnel
	MethodPROXY   Method = "PROXY" // version 1 of the PROXY protocol
)

var methods = map[Method]v1alpha1.Forwarding{
	MethodNAT: v1alpha1.ForwardMasquerade, MethodDR: v1alpha1.ForwardDirect,
	MethodTUN: v1alpha1.ForwardTunnel,
}

// LineError reports an invalid line of a ConfigMap. The text names the key, the line and the
// remedy.
type LineError struct {
	Key, Line, Problem, Remedy string
}

func (e *LineError) Error() string {
	return fmt.Sprintf("key %q: %q %s", e.Key, e.Line, reason.Continued(e.Problem+". "+e.Remedy))
}

// lineForm is the remedy for an invalid line.
const lineForm = "use namespace/service, optionally followed by :NAT, :DR, :TUN or :PROXY, with one Service per line"

// FromConfigMap reads the data of a ConfigMap in the format of kube-keepalived-vip. The keys are addresses. The values
// list Services, separated by newlines or commas. An empty value puts the address on a node without any Service, and
// lets clients reach all ports of that node through it.
//
// A key cannot contain ":", so IPv6 addresses use "-" instead (2001-0db8-0000-0000-0000-0000-0000-0010). If a key is
// not an address, each line starts with its own address and "=" (web: "2001:db8::10=default/nginx").
//
// The mappings are sorted by address and contain all lines with a valid address and Service name. The error joins one
// *LineError for each invalid line.
func FromConfigMap(data map[string]string) ([]Mapping, error) {
	found := map[netip.Addr]*Mapping{}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(data)) {
		keyAddr, keyErr := parseAddress(prefixedAddress.ReplaceAllString(key, "$1"))
		if keyErr == nil {
			m := mappingOf(found, keyAddr, key)
			m.EmptyValue = m.EmptyValue || strings.TrimSpace(data[key]) == ""
		}

		separator := func(r rune) bool { return r == '\n' || r == ',' }
		for line := range strings.FieldsFuncSeq(data[key], separator) {
			line = strings.TrimSpace(line)
			if line == "" || strings.HasPrefix(line, "#") {
				continue
			}
			errs = append(errs, readLine(found, key, keyAddr, keyErr, line))
		}
		if keyErr != nil && strings.TrimSpace(data[key]) == "" {
			errs = append(errs, &LineError{key, "", "has no IP address as its key", keyErr.Error()})
		}
	}

	out := make([]Mapping, 0, len(found))
	for _, m := range found {
		out = append(out, *m)
	}
	slices.SortFunc(out, func(a, b Mapping) int { return a.Addr.Compare(b.Addr) })
	return out, errors.Join(errs...)
}

// prefixedAddress matches an IPv4 address after a prefix. kube-keepalived-vip allows such prefixes so that
// several keys can name the same address (1-192.0.2.10, 2-192.0.2.10).
var prefixedAddress = regexp.MustCompile(`^\w+-(\d+\.\d+\.\d+\.\d+)$`)

// mappingOf returns the mapping of an address and creates it if necessary.
func mappingOf(found map[netip.Addr]*Mapping, addr netip.Addr, key string) *Mapping {
	m := found[addr]
	if m == nil {
		m = &Mapping{Addr: addr}
		found[addr] = m
	}
	if !slices.Contains(m.Keys, key) {
		m.Keys = append(m.Keys, key)
	}
	return m
}

// readLine adds one line: [ADDRESS=]NAMESPACE/SERVICE[:METHOD], or ADDRESS= alone.
func readLine(
	found map[netip.Addr]*Mapping, key string, addr netip.Addr, keyErr error, line string,
) error {
	rest := line
	if before, after, hasAddress := strings.Cut(line, "="); hasAddress {
		parsed, err := parseAddress(strings.TrimSpace(before))
		if err != nil {
			return &LineError{key, line, "has no valid address before =", err.Error()}
		}
		addr = parsed
		keyErr = nil
		rest = strings.TrimSpace(after)
	}
	if keyErr != nil {
		return &LineError{key, line, "does not specify an IP address, and its ConfigMap key is not an IP address either",
			keyErr.Error() +
				". Alternatively, put the address at the start of the line (2001:db8::10=default/nginx)"}
	}

	m := mappingOf(found, addr, key)
	if rest == "" {
		m.EmptyValue = true
		return nil
	}

	target, err := parseTarget(key, line, rest)
	if err != nil {
		m.BadLines = append(m.BadLines, err.Error())
	}
	if target.Service.Name == "" {
		m.Incomplete = true
	} else {
		m.addTarget(target)
	}
	return err
}

// parseAddress parses an address. IPv6 addresses may contain "-" instead of ":". The error text is
// the remedy.
func parseAddress(text string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(strings.ReplaceAll(text, "-", ":"))
	if err != nil || addr.Zone() != "" || addr.Is4In6() {
		return netip.Addr{}, errors.New("use an IPv4 address (192.0.2.10), or an IPv6 address with dashes instead of colons " +
			"(2001-0db8-0000-0000-0000-0000-0000-0010)")
	}
	return addr, nil
}

func parseTarget(key, line, text string) (Target, error) {
	text, method, _ := strings.Cut(text, ":")
	namespace, name, ok := strings.Cut(strings.TrimSpace(text), "/")
	if !ok || len(validation.IsDNS1123Label(namespace)) > 0 ||
		len(validation.IsDNS1123Label(name)) > 0 {
		return Target{}, &LineError{key, line, "is not a valid Service name", lineForm}
	}
	t := Target{Key: key, Service: types.NamespacedName{Namespace: namespace, Name: name},
		Method: Method(strings.ToUpper(strings.TrimSpace(method)))}
	switch t.Method {
	case MethodDefault, MethodNAT, MethodDR, MethodTUN, MethodPROXY:
		return t, nil
	}
	t.invalid = true
	return t, &LineError{key, line, fmt.Sprintf("has the unknown forwarding method %q", method), lineForm}
}

// Request parses svc, the Service that this target names, as a request for an address of the given IP family. configMap
// is the "namespace/name" of the ConfigMap. An error in the ConfigMap line is not included in the Request's Err,
// because FromConfigMap already returns it.
func (t Target) Request(svc *corev1.Service, family corev1.IPFamily, configMap string) Request {
	r, _ := readPorts(svc)
	r.Families, r.configMap = []corev1.IPFamily{family}, configMap
	r.setLine(LineSettings{t.Method, r.settings.Forwarding, r.proxyProtocol.version, r.proxyProtocol.ports})
	if t.invalid {
		r.invalid = append(r.invalid, lineMethod)
	}
	return r
}
