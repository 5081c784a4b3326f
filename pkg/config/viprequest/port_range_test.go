package viprequest

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestPortRangesBecomeFrontends(t *testing.T) {
	for text, want := range map[string]string{
		"10000-20000/UDP":                      "80/TCP 10000-20000/UDP",
		" udp:10000 - 20000 ,,\r\n300-400\r\n": "80/TCP 300-400/TCP 10000-20000/UDP",
		"5060/udp, 5060/sctp":                  "80/TCP 5060/SCTP 5060/UDP",
		"1-65535":                              "1-79/TCP 80/TCP 81-65535/TCP",
		"80-81,80-81/UDP":                      "80/TCP 80-81/UDP 81/TCP",
		"":                                     "80/TCP",
	} {
		request, err := Rules{}.Request(service(annotate(AnnotationPortRanges, text)))
		var got []string
		for _, f := range request.Frontends(corev1.IPv4Protocol) {
			got = append(got, f.Ports())
		}
		if strings.Join(got, " ") != want || err != nil {
			t.Errorf("%q gives %v and error %v, want %s", text, got, err, want)
		}
	}
}

func TestInvalidPortRangesAreRefusedWithARemedy(t *testing.T) {
	for text, want := range map[string]string{
		"20000-10000":                  "ends before it begins",
		"0-10":                         "has an invalid port",
		"60000-70000":                  "has an invalid port",
		"10-20/ICMP":                   "has an unknown protocol",
		"tcp:10-20/udp":                "is not a port range",
		"10..20":                       "is not a port range",
		"10-20,20-30/tcp":              "contains 10-20/TCP and 20-30/TCP, which overlap",
		strings.Repeat("1,", 33) + "1": "has 34 ranges. Use at most 32",
	} {
		_, err := Rules{}.Request(service(annotate(AnnotationPortRanges, text)))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), AnnotationPortRanges) {
			t.Errorf("%q gives error %v, want the annotation's name and %q", text, err, want)
		}
	}
}

func FuzzPortRanges(f *testing.F) {
	f.Add("10000-20000/UDP,tcp:1-100")
	f.Add("80,81-65535/sctp")
	f.Fuzz(func(t *testing.T, text string) {
		request, err := Rules{}.Request(service(annotate(AnnotationPortRanges, text)))
		if err != nil {
			return
		}
		all := request.Frontends(corev1.IPv4Protocol)
		for i, f := range all {
			overlaps := slices.ContainsFunc(all[:i], func(other v1alpha1.Frontend) bool { return f.Overlaps(&other) })
			if overlaps || f.Port < 1 || f.LastPort() > 65535 || f.IsRange() && f.EndPort < f.Port {
				t.Fatalf("%q gives %s among %+v", text, f.Ports(), all)
			}
		}
	})
}
