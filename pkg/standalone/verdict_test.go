package standalone

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker"
)

// quietSpeaker knows nothing about any VIP, except an address conflict.
type quietSpeaker struct {
	Speaker
	conflict reason.Finding
}

func (quietSpeaker) Backends(string) string                  { return "" }
func (quietSpeaker) Verdict(string) (reason.Finding, bool)   { return reason.Finding{}, false }
func (quietSpeaker) Unanswered(string) reason.Finding        { return reason.Finding{} }
func (quietSpeaker) VIPPlan(string) *plan.VIPPlan            { return nil }
func (quietSpeaker) Route(*v1alpha1.VIP) ([]string, string)  { return nil, "" }
func (s quietSpeaker) AddressConflict(string) reason.Finding { return s.conflict }

// loneHost returns the first host of a file. Its elector does not run, so it holds nothing and hears nobody.
func loneHost(file *Content) *Host {
	elector := leaseless.New(leaseless.Config{Host: "lb1", Port: 7476, Clock: election.BootTime})
	elector.SetSettings(file.Settings())
	elector.SetHosts(file.Order, file.Digest)
	elector.SetInfo(leasefmt.Info{Addresses: firstHost})
	h := &Host{
		Name: "lb1", Port: 7476, Speaker: quietSpeaker{}, Elector: elector, IPv6: withoutIPv6On("vlan"),
		File: func() *Content { return file }, FileError: func() error { return nil }, Addresses: func() []string { return nil },
	}
	h.UpdateObstacles(hostState(speaker.VIPState{}))
	return h
}

func TestStatusAndTestHaveARemedyForAVIPWithoutAHolder(t *testing.T) {
	const required = `address: 192.0.2.9, requireHostChecks: true, hostChecks: [{port: 80}]`
	for vip, want := range map[string]string{
		required: "start or repair the checked server",
		required + `, notify: [{command: [start]}]`:  "if a notify command starts the checked server",
		`address: "2001:db8::9", interfaces: [vlan]`: "sysctl -w net.ipv6.conf.vlan.disable_ipv6=0",
		`address: 192.0.2.9, hosts: [192.0.2.2]`:     "fairlead-lb is running on 192.0.2.2",
		`address: 192.0.2.9`:                         "wait a few seconds",
	} {
		file := fileWithVIP(t, vip)
		h, object := loneHost(file), file.VIPs[0]
		if file.Failovers[object.Name].RequireChecks {
			h.Elector.SetReports(map[string]leaseless.Report{object.Name: {Required: true, Fault: true, Failure: "check port-80 fails"}})
		}
		inStatus := h.Status().VIPs[0].Why
		inTest := h.wayTo(file, object, h.ineligibleHosts(file, object, nil)).Verdict.WithRemedyApart().Remedy()
		if !strings.Contains(strings.ToLower(inStatus), want) || !strings.Contains(strings.ToLower(inTest), want) {
			t.Errorf("%s: status says %q, and the remedy of test is %q. Want %q", vip, inStatus, inTest, want)
		}
	}
}

func TestAnotherHostIsNamedWithOrWithoutItsCause(t *testing.T) {
	file := fileWithVIP(t, "address: 192.0.2.9")
	ofPeers := map[string][]leaseless.PeerObstacle{"192.0.2.9": {{Host: "lb2", Cause: "it is broken", Remedy: "repair it"}, {Host: "lb3"}}}
	got := fmt.Sprint(loneHost(file).ineligibleHosts(file, file.VIPs[0], ofPeers))
	for _, want := range []string{"host lb2 cannot hold the VIP, because it is broken. Repair it. If that host is not meant", "lb3", "interface is up"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in %s", want, got)
		}
	}
}

func TestASecondHolderMayBeAHostThatWasNeverHeard(t *testing.T) {
	file := fileWithVIP(t, "address: 192.0.2.9")
	h := loneHost(file)
	if found := h.whySeveralHolders(file.VIPs[0]); found.Found() {
		t.Errorf("a host that is down causes %q", found)
	}
	h.Speaker = quietSpeaker{conflict: reason.Contested.For("192.0.2.9", "02:00:00:00:00:02")}
	if found := h.whySeveralHolders(file.VIPs[0]); !found.IsFault() || !strings.Contains(found.Remedy(), "open UDP port 7476") {
		t.Errorf("a conflict causes %q", found)
	}
}

func TestTheCheckedServerMustListenAtAFloatingAddress(t *testing.T) {
	const v4, v6 = "192.0.2.9", "2001:db8::9"
	for _, test := range []struct{ vip, listeners, want string }{
		{v4, "0.0.0.0:80", ""},
		{v4, "[::]:80", ""},
		{v4, "127.0.0.1:80 192.0.2.9:80", ""},
		{v4, "0.0.0.0:22", ""}, // the host check fails, unless DNAT serves the port
		{v4, "127.0.0.1:80 0.0.0.0:22", "fault"},
		{v4, "127.0.0.1:80 192.0.2.1:80 0.0.0.0:9100", "fault"},
		{v6, "0.0.0.0:80 [::]:9100", "fault"},
		{v4, "127.0.0.1:80 0.0.0.0:9100", "fault"},
		{v4, "127.0.0.1:8404 0.0.0.0:22", "fault"},
		{v4, "127.0.0.1:8404 0.0.0.0:443", "note"},
	} {
		listeners := model.Map(strings.Fields(test.listeners), func(text string) model.Listener {
			at := netip.MustParseAddrPort(text)
			return model.Listener{Addr: at.Addr(), Port: at.Port(), Proto: model.TCP}
		})
		file := fileWithVIP(t, fmt.Sprintf("address: %q, hostChecks: [{port: 80}, {port: 8404}]", test.vip))
		found, got := file.whyNotListening(file.VIPs[0], "lb1", listeners), ""
		if found.IsFault() {
			got = "fault"
		} else if found.Found() {
			got = "note"
		}
		if got != test.want {
			t.Errorf("%+v: got %q: %s", test, got, found)
		}
	}
}

func TestStatusShowsOnlyTheItemsThatFailTheCheck(t *testing.T) {
	file := fileWithVIP(t, "address: 192.0.2.9")
	h := loneHost(file)
	h.CheckFirewall = func([]firewall.Packet) []sysctl.Finding {
		return []sysctl.Finding{{What: "a", State: sysctl.Note}, {What: "b", State: sysctl.NeedsYou, Detail: "closed", Remedy: "open it"}}
	}
	if found := h.failedChecks(t.Context(), file.limitedTo(file.VIPs[0])); fmt.Sprint(found) != "[b: closed. Open it]" || !found[0].IsFault() {
		t.Errorf("found %q", found)
	}
}
