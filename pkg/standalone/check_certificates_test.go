package standalone

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

func TestCertificatesAreOKOnlyIfTheyWereRead(t *testing.T) {
	const inCertificate, other = "127.0.0.1", "192.0.2.9" // the certificate of httptest.NewTLSServer includes 127.0.0.1
	for name, test := range map[string]struct {
		vip, frontend string
		isDown        bool
		want          sysctl.State
	}{
		"the certificate has the VIP":        {inCertificate, "port: PORT, backends: {kind: Nodes}", false, sysctl.OK},
		"the backends use the same port":     {other, "port: PORT, backends: {kind: Nodes}", false, sysctl.NeedsYou},
		"the backends have their own port":   {other, "port: 6443, backends: {kind: Nodes, port: PORT}", false, sysctl.NeedsYou},
		"the API server has not started yet": {inCertificate, "port: PORT, backends: {kind: Nodes}", true, sysctl.Note},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewTLSServer(http.NotFoundHandler())
			defer server.Close()
			at := netip.MustParseAddrPort(server.Listener.Addr().String())
			frontend := strings.ReplaceAll(test.frontend, "PORT", fmt.Sprint(at.Port()))
			file := fileWithVIP(t, "address: 192.0.2.9, frontends: [{"+frontend+", healthCheck: {type: HTTPS, path: /readyz}}]")
			// Set the host after parsing, because the parser rejects loopback addresses.
			file.Hosts = []lbyaml.Host{{Addresses: []netip.Addr{at.Addr()}}}
			file.VIPs[0].Spec.Address = test.vip
			if test.isDown {
				server.Close()
			}
			if got := file.CheckCertificates(t.Context()); len(got) != 1 || got[0].State != test.want {
				t.Errorf("got %+v, want the state %q", got, test.want)
			}
		})
	}
}

func TestOnlyAPIServersNeedTheVIPInTheirCertificates(t *testing.T) {
	const frontend = "vips: [{address: 192.0.2.9, frontends: [{backends: {kind: Nodes}, %s}]}]"
	for text, want := range map[string]string{
		`controlPlane: [192.0.2.9, "192.0.2.9:4300"]`:                                 "192.0.2.1:6443",
		`controlPlane: ["2001:db8::9"]`:                                               "[2001:db8::1]:6443",
		fmt.Sprintf(frontend, "port: 6443, healthCheck: {type: HTTPS}"):               "192.0.2.1:6443",
		fmt.Sprintf(frontend, "port: 8443, healthCheck: {type: HTTPS, path: /livez}"): "192.0.2.1:8443",
		fmt.Sprintf(frontend, "port: 443, healthCheck: {type: HTTPS}"):                "",
	} {
		got := ""
		for _, server := range read(t, "hosts: [\"192.0.2.1,2001:db8::1\"]\n"+text).apiServers() {
			got += server.backend.String()
		}
		if got != want {
			t.Errorf("%s: the API servers are %q, want %q", text, got, want)
		}
	}
	if got := fileWithVIP(t, "address: 192.0.2.9").CheckCertificates(t.Context()); len(got) > 0 {
		t.Errorf("a file without API servers has the findings %+v", got)
	}
}
