package tests

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

const (
	// twinCheck takes its next results from a list, so that both programs see the same flaps. Then a file decides.
	twinCheck = `#!/bin/sh
if [ -s /run/flaps.$1 ]; then read result < /run/flaps.$1; sed -i 1d /run/flaps.$1; exit $result; fi
[ ! -e /run/bad ]
`
	// twinNotify logs the time, the instance and its state.
	twinNotify = "#!/bin/sh\necho $(date +%s%N) $3 $4 >> /run/told.$1\n"

	twinHead = `global_defs {
    script_user root
}
vrrp_script fit {
    script "/run/fit.sh %[1]s"
    timeout 10
}
vrrp_sync_group both {
    group {
        inside
        outside
    }
    notify "/run/tell.sh %[1]s"
}
`
	twinInstance = `vrrp_instance %s {
    interface eth0
    virtual_router_id %d
    priority %d
    virtual_ipaddress { %s }
    notify "/run/tell.sh %s"
    %s
}
`
	// twinSettleTime is longer than a check and a takeover of either program.
	twinSettleTime = 6 * time.Second
)

var (
	twinHosts    = []string{"n2", "n3"}
	twinPrograms = []string{"keepalived", "fairlead-lb"}
	twinVariants = []struct{ name, settings string }{
		{"plain", "track_script { fit }"},
		{"weight", "track_script { fit weight -20 }"},
		{"nopreempt", "nopreempt\ntrack_script { fit }"},
		{"inside", ""},
		{"outside", "track_script { fit }"},
	}
)

func twinVIP(program string, variant int) string {
	return fmt.Sprintf("10.87.%d.%d", 121+slices.Index(twinPrograms, program), variant+1)
}

func twinConfig(program string, priority int) string {
	config := fmt.Sprintf(twinHead, program)
	for i, variant := range twinVariants {
		config += fmt.Sprintf(twinInstance, variant.name, i+1, priority, twinVIP(program, i), program, variant.settings)
	}
	return config
}

// sideBySide are keepalived and fairlead-lb on the same hosts, with the same configuration for different VIPs.
type sideBySide struct {
	*scenario.Scenario
	t            *testing.T
	poweredHosts []string
	stopFuncs    map[string][]func()
}

func (w *sideBySide) run(host, script string) string {
	w.t.Helper()
	out, err := w.Output(w.t.Context(), host, "sh", "-c", script)
	must(w.t, err)
	return out
}

func (w *sideBySide) install() {
	priorities := map[string]int{"n2": 105, "n3": 100}
	for _, host := range twinHosts {
		writeFileOnHost(w.t, w.Scenario, host, "/run/fit.sh", "755", twinCheck)
		writeFileOnHost(w.t, w.Scenario, host, "/run/tell.sh", "755", twinNotify)
		writeFileOnHost(w.t, w.Scenario, host, "/run/keepalived.conf", "644", twinConfig("keepalived", priorities[host]))
		for name, priority := range priorities {
			writeFileOnHost(w.t, w.Scenario, host, "/run/"+name+".conf", "644", twinConfig("fairlead-lb", priority))
		}
		w.run(host, "cd /run && umask 022 && touch told.keepalived told.fairlead-lb && "+
			"fairlead-lb convert --hosts 10.87.0.2,10.87.0.3 n2.conf n3.conf > lb.yaml")
	}
}

func (w *sideBySide) start(host string) {
	w.stopFuncs[host] = []func(){
		w.RunInBackground(w.t, host, "", "exec fairlead-lb --config /run/lb.yaml"),
		w.RunInBackground(w.t, host, "", "exec keepalived --dont-fork --log-console --vrrp --use-file /run/keepalived.conf"),
	}
}

func (w *sideBySide) stop(host string) {
	for _, stop := range w.stopFuncs[host] {
		stop()
	}
}

func (w *sideBySide) failCheck(host string)    { w.run(host, "touch /run/bad") }
func (w *sideBySide) restoreCheck(host string) { w.run(host, "rm /run/bad") }

func (w *sideBySide) flapCheck(host string) {
	w.run(host, `printf '%s\n' 1 1 0 0 1 1 0 0 1 1 0 | tee /run/flaps.keepalived > /run/flaps.fairlead-lb`)
	waitForOutput(w.t, w.Scenario, host, "grep -q . /run/flaps.* || echo over", "over")
}

func (w *sideBySide) powerOff(host string) {
	must(w.t, w.Fault(w.t.Context(), cluster.PowerOff, host))
	w.poweredHosts = slices.DeleteFunc(w.poweredHosts, func(other string) bool { return other == host })
}

// holders names the hosts with the VIP of each variant, or "--" for none.
func (w *sideBySide) holders(program string) string {
	holders := slices.Repeat([]string{"--"}, len(twinVariants))
	for _, host := range w.poweredHosts {
		addresses := w.run(host, "ip -o address show dev eth0")
		for i := range holders {
			if strings.Contains(addresses, " "+twinVIP(program, i)+"/") {
				holders[i] = strings.Trim(holders[i], "-") + host
			}
		}
	}
	return strings.Join(holders, " ")
}

// notifyCall is a run of a notify command.
type notifyCall struct{ time, host, instance, state string }

// notifyCalls returns what a program has told all hosts, in order.
func (w *sideBySide) notifyCalls(program string) (all []notifyCall) {
	for _, host := range w.poweredHosts {
		for line := range strings.Lines(w.run(host, "cat /run/told."+program)) {
			words := strings.Fields(line)
			all = append(all, notifyCall{words[0], host, words[1], words[2]})
		}
	}
	slices.SortFunc(all, func(a, b notifyCall) int { return strings.Compare(a.time, b.time) })
	return all
}

// notifiedStates returns the states that a program has told each instance on each host.
func (w *sideBySide) notifiedStates(program string) map[string]string {
	told := map[string]string{}
	for _, n := range w.notifyCalls(program) {
		told[n.instance+" on "+n.host] += " " + n.state
	}
	return told
}

// compare returns an error unless both programs have the expected holders, and have told the same.
func (w *sideBySide) compare(holders string) error {
	for _, program := range twinPrograms {
		if got := w.holders(program); got != holders {
			return fmt.Errorf("%s has the holders %s, want %s", program, got, holders)
		}
	}
	if diff := cmp.Diff(w.notifiedStates("keepalived"), w.notifiedStates("fairlead-lb")); diff != "" {
		return fmt.Errorf("the notifications differ (-keepalived +fairlead-lb):\n%s", diff)
	}
	return nil
}

// checkOneMaster fails if fairlead-lb has told a host MASTER before it told the last master something else.
func (w *sideBySide) checkOneMaster() {
	masters := map[string]string{}
	for _, n := range w.notifyCalls("fairlead-lb") {
		if masters[n.instance] == n.host {
			delete(masters, n.instance)
		}
		if n.state != "MASTER" {
			continue
		}
		if other := masters[n.instance]; other != "" {
			w.t.Fatalf("%s was told MASTER for %s while %s was the master", n.host, n.instance, other)
		}
		masters[n.instance] = n.host
	}
}

// TestKeepalivedAndItsConvertedFileBehaveAlike leads both programs through the same events, with all variants side by side.
func TestKeepalivedAndItsConvertedFileBehaveAlike(t *testing.T) {
	if os.Getenv("FAIRLEAD_KEEPALIVED") == "" {
		t.Skip("needs a lab without speakers: run make test-lab NAME=keepalived")
	}
	s, _ := connect(t)
	w := &sideBySide{s, t, slices.Clone(twinHosts), map[string][]func(){}}
	w.install()
	for _, event := range []struct {
		host, name string
		happen     func(host string)
		holders    string // in the order of twinVariants
	}{
		{"n2", "starts alone", w.start, "n2 n2 n2 n2 n2"},
		{"n3", "starts", w.start, "n2 n2 n2 n2 n2"},
		{"n3", "fails as the standby", w.failCheck, "n2 n2 n2 n2 n2"},
		{"n2", "fails too", w.failCheck, "-- n2 -- -- --"},
		{"n2", "flaps, and fails again", w.flapCheck, "-- n2 -- -- --"},
		{"n2", "recovers first", w.restoreCheck, "n2 n2 n2 n2 n2"},
		{"n2", "stops beside a failing standby", w.stop, "-- n3 -- -- --"},
		{"n2", "starts again", w.start, "n2 n2 n2 n2 n2"},
		{"n3", "recovers", w.restoreCheck, "n2 n2 n2 n2 n2"},
		{"n2", "fails as the holder", w.failCheck, "n3 n3 n3 n3 n3"},
		{"n2", "recovers", w.restoreCheck, "n2 n2 n3 n2 n2"},
		{"n2", "flaps", w.flapCheck, "n2 n2 n3 n2 n2"},
		{"n3", "stops", w.stop, "n2 n2 n2 n2 n2"},
		{"n3", "starts again", w.start, "n2 n2 n2 n2 n2"},
		{"n2", "loses power", w.powerOff, "n3 n3 n3 n3 n3"},
	} {
		t.Log(event.host, event.name)
		event.happen(event.host)
		time.Sleep(twinSettleTime) // a move that must not happen has its chance
		must(t, scenario.Until(withTimeout(t.Context(), t), func() error { return w.compare(event.holders) }))
		w.checkOneMaster()
	}
	told := w.notifiedStates("fairlead-lb")
	if instancesAndGroup := len(twinVariants) + 1; len(told) != instancesAndGroup {
		t.Errorf("only %v were told anything", slices.Sorted(maps.Keys(told)))
	}
}
