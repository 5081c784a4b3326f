package viprequest

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// maxPortRanges limits the entries of AnnotationPortRanges.
const maxPortRanges = 32

// portRangePattern matches "10000-20000/UDP" and "UDP:10000-20000" in upper case. The protocol and the last port are optional.
var portRangePattern = regexp.MustCompile(`^(?:([A-Z]+)\s*[:/ ]\s*)?(\d+)(?:\s*-\s*(\d+))?(?:\s*/\s*([A-Z]+))?$`)

// parsePortRanges parses AnnotationPortRanges into frontends that have only ports and a protocol. A port that is also
// in spec.ports is cut out of its range, so that it keeps its targetPort.
func parsePortRanges(svc *corev1.Service) (ranges []v1alpha1.Frontend, err error) {
	text := annotation(svc, AnnotationPortRanges)
	fail := func(problem, remedy string) ([]v1alpha1.Frontend, error) {
		return nil, &Error{"annotation " + AnnotationPortRanges, text, problem, remedy}
	}

	items := splitList(strings.ReplaceAll(text, "\n", ","))
	if len(items) > maxPortRanges {
		return fail(fmt.Sprintf("has %d ranges", len(items)), fmt.Sprintf("use at most %d", maxPortRanges))
	}

	for _, item := range items {
		r, problem := parsePortRange(item)
		if problem != "" {
			return fail(fmt.Sprintf("contains %.40q, which %s", item, problem),
				"use ranges of ports from 1 to 65535 with TCP, UDP or SCTP, for example 10000-20000/UDP,30000-30100/TCP")
		}
		if at := slices.IndexFunc(ranges, func(other v1alpha1.Frontend) bool { return r.Overlaps(&other) }); at >= 0 {
			return fail(fmt.Sprintf("contains %s and %s, which overlap", ranges[at].Ports(), r.Ports()), "merge them into one range")
		}
		ranges = append(ranges, r)
	}
	return withoutPorts(ranges, svc.Spec.Ports), nil
}

func parsePortRange(text string) (r v1alpha1.Frontend, problem string) {
	match := portRangePattern.FindStringSubmatch(strings.ToUpper(text))
	if match == nil || (match[1] != "" && match[4] != "") {
		return r, "is not a port range"
	}
	first, errFirst := strconv.ParseUint(match[2], 10, 16)
	last, errLast := strconv.ParseUint(cmp.Or(match[3], match[2]), 10, 16)
	r = v1alpha1.Frontend{Port: int32(first), EndPort: int32(last), Protocol: corev1.Protocol(cmp.Or(match[1], match[4], "TCP"))}
	switch {
	case errFirst != nil || errLast != nil || first == 0:
		return r, "has an invalid port"
	case last < first:
		return r, "ends before it begins"
	case !slices.Contains([]corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP}, r.Protocol):
		return r, "has an unknown protocol"
	}
	return r, ""
}

func withoutPorts(ranges []v1alpha1.Frontend, ports []corev1.ServicePort) []v1alpha1.Frontend {
	for _, port := range ports {
		ranges = withoutPort(ranges, &v1alpha1.Frontend{Port: port.Port, Protocol: cmp.Or(port.Protocol, corev1.ProtocolTCP)})
	}
	return ranges
}

// withoutPort splits the range that contains a port.
func withoutPort(ranges []v1alpha1.Frontend, port *v1alpha1.Frontend) (out []v1alpha1.Frontend) {
	for _, r := range ranges {
		if !r.Overlaps(port) {
			out = append(out, r)
			continue
		}
		if r.Port < port.Port {
			out = append(out, v1alpha1.Frontend{Port: r.Port, EndPort: port.Port - 1, Protocol: r.Protocol})
		}
		if port.Port < r.EndPort {
			out = append(out, v1alpha1.Frontend{Port: port.Port + 1, EndPort: r.EndPort, Protocol: r.Protocol})
		}
	}
	return out
}

// frontendsForRanges returns a copy of the template for every range.
func frontendsForRanges(template v1alpha1.Frontend, ranges []v1alpha1.Frontend) (out []v1alpha1.Frontend) {
	for _, r := range ranges {
		f := template
		f.Port, f.EndPort, f.Protocol = r.Port, r.EndPort, r.Protocol
		f.PortName = v1alpha1.PortRangeName
		out = append(out, f)
	}
	return out
}
