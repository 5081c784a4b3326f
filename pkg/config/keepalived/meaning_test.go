package keepalived

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

const definedScript = "vrrp_script web {\nscript /bin/check\n}\n"

// serverWith returns a virtual server for the address of instanceWith.
func serverWith(settings, check string) string {
	return "virtual_server 192.0.2.100 80 {\nprotocol TCP\nlb_kind DR\n" + settings + "\nreal_server 192.0.2.20 80 {\nTCP_CHECK {\n" + check + "\n}\n}\n}\n"
}

func convert(t *testing.T, text string) *Result {
	t.Helper()
	result, err := Convert(singleFileInput(text))
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestWhatKeepalivedSkipsIsANoteWithoutEffect(t *testing.T) {
	instance, server := instanceWith(""), serverWith("", "")
	plain := convert(t, instance+server)
	omitted := regexp.MustCompile("(omitted|not converted|default of 100).*keepalived")
	for name, text := range map[string]string{
		"an unknown keyword":             instanceWith("prority 90") + server,
		"an unknown block at the top":    "global_def {\nscript_user nobody\n}\n" + instance + server,
		"an impossible priority":         instanceWith("priority 300") + server,
		"an undefined script":            instanceWith("track_script { web }") + server,
		"a script after its use":         instanceWith("track_script { web }") + definedScript + server,
		"two scripts in a line":          definedScript + instanceWith("track_script { web other }") + server,
		"an address of the other family": instanceWith("virtual_ipaddress { 2001:db8::1 }") + server,
		"a second instance of a name":    instance + instanceWith("priority 90") + server,
		"an unknown scheduler":           instance + serverWith("lb_algo fair", ""),
		"ops with TCP":                   instance + serverWith("ops", ""),
		"a keyword of another check":     instance + serverWith("", "inhibit_on_failure"),
		"a repeated real server":         instance + serverWith("real_server 192.0.2.20 80 {\nTCP_CHECK {\n}\n}", "retry 7"),
		"an empty virtual server":        instance + server + "virtual_server 192.0.2.200 80 {\n}",
	} {
		got := convert(t, text)
		if string(got.YAML) != string(plain.YAML) || !omitted.MatchString(strings.Join(got.Notes, "\n")) {
			t.Errorf("%s: got\n%s%q", name, got.YAML, got.Notes)
		}
	}
}

func TestWhatKeepalivedImpliesIsWrittenOut(t *testing.T) {
	instance, server := instanceWith(""), serverWith("", "")
	tells, tracks := instanceWith("notify /bin/tell"), instanceWith("track_script { web }")
	const (
		strict      = "global_defs { vrrp_strict }\n"
		staysMaster = "state MASTER\npriority 100\nnopreempt\n"
		withAH      = "authentication {\nauth_type AH\nauth_pass word\n}\n"
	)
	for _, c := range []struct{ field, with, without string }{
		{"openPorts: true", instance + server, instanceWith("no_accept") + server},
		{"frontends: []", instanceWith("no_accept"), instanceWith("no_accept\npriority 255")},
		{"requireHostChecks: true", definedScript + instanceWith("track_script { web }"), definedScript + instanceWith("track_script { web weight 2 }")},
		{"preemptDelaySeconds: 4", instance, instanceWith("nopreempt")},
		{"preemptDelaySeconds: 18", instanceWith("advert_int 2\npreempt_delay 10"), instanceWith("advert_int 2")},
		{"name: fit", "vrrp_script fit{ script /bin/check }\n" + instanceWith("track_script{\nfit\n}"), instance},
		{"background: true", instanceWith("notify /bin/tell"), instance},
		{"affinitySeconds", instance + serverWith("lb_algo mh", ""), instance + serverWith("lb_algo mh\nmh-port", "")},
		{"preempt: true", instanceWith(staysMaster), strict + instanceWith(staysMaster)},
		{"preempt: true", strict + instanceWith(staysMaster+"strict_mode off"), instanceWith(staysMaster + "strict_mode")},
		{"preempt: true", instanceWith(staysMaster + withAH + "version 3"), instanceWith(staysMaster + withAH)},
		{"preemptDelaySeconds: 4", strict + instanceWith("preempt_delay 60"), instanceWith("preempt_delay 60")},
		{"preemptDelaySeconds: 4", strict + instanceWith("down_timer_adverts 9"), instanceWith("down_timer_adverts 9")},
		{"user: keepalived_script", "global_defs { enable_script_security }\n" + tells, tells},
		{"timeoutSeconds: 1", "vrrp_script web {\nscript /bin/check\ntimeout 0\n}\n" + tracks, definedScript + tracks},
		{"protocol: UDP", instance + strings.Replace(server, "protocol TCP", "", 1), instance + serverWith("protocol tcp", "")},
	} {
		for text, want := range map[string]bool{c.with: true, c.without: false} {
			if got := convert(t, text); strings.Contains(string(got.YAML), c.field) != want || len(got.Problems) > 0 {
				t.Errorf("want %s: %v, but\n%sbecomes\n%s", c.field, want, text, got.YAML)
			}
		}
	}
}

func TestAnotherMeaningNeedsADecision(t *testing.T) {
	instance := instanceWith("")
	for text, want := range map[string]string{
		instance + serverWith("lb_kind NAT", ""):                 "no longer see the client's IP address",
		instance + serverWith("sorry_server 192.0.2.80 80", ""):  "no longer sees the client's IP address",
		instance + serverWith("protocol UDP\nops", ""):           "go to the same backend",
		instanceWith("virtual_ipaddress { 192.0.2.9 dev lo }"):   "cannot announce a VIP on lo",
		instanceWith("track_scripts {\nweb\n}"):                  "misreads the lines that follow",
		instanceWith(`notify_fault "systemctl stop keepalived"`): "has no effect on fairlead-lb",

		"vrrp_track_process c {\nprocess nginx\nweight 5\n}\n" + syncGroupWith("", "track_process { c }", ""): "one priority for the whole group",

		definedScript + syncGroupWith("sync_group_tracking_weight", "track_script { web weight 5 }", "track_script { web weight 9 }"): "different weighted checks",

		"vrrp_script c {\nscript \"pidof keepalived\"\n}\n" + instanceWith("track_script {\nc\n}"):      "whether keepalived is running",
		"vrrp_script c {\nscript \"killall -0 keepalived\"\n}\n" + instanceWith("track_script {\nc\n}"): "whether keepalived is running",
		"vrrp_track_process c {\nprocess keepalived\n}\n" + instanceWith("track_process {\nc\n}"):       "whether keepalived is running",
	} {
		if got := convert(t, text).Problems; len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%shas the problems %q, want %q", text, got, want)
		}
	}
	in := singleFileInput(instance + serverWith("", ""))
	in.Files = append(in.Files, File{Path: "b.conf", Text: []byte(instance)})
	if got := render(in); !strings.Contains(got, "NOT CONVERTED: a.conf, line 5: virtual_server: this virtual_server is missing") {
		t.Errorf("a virtual server of one host becomes\n%s", got)
	}
}

func TestWhatTwoFilesMustAgreeOn(t *testing.T) {
	const otherID, tooHigh = "virtual_router_id differs from a.conf", "above 254"
	withID := func(id string) string { return "virtual_router_id " + id }
	group := syncGroupWith("", withID("7"), withID("8"))
	raised := func(priority string) string {
		return definedScript + instanceWith("priority "+priority+"\ntrack_script { web weight 5 }")
	}
	for _, c := range []struct{ a, b, problem string }{
		{instanceWith(withID("7")), instanceWith(withID("07")), ""},
		{instanceWith(withID("7")), instanceWith(withID("8")), otherID},
		{group, strings.Replace(group, "web back", "back web", 1), ""},
		{group, syncGroupWith("", withID("7"), withID("9")), otherID},
		{raised("252"), raised("200"), ""},
		{raised("249"), raised("249"), ""},
		{raised("100\npreempt_delay 30"), raised("98"), "preempt_delay differs from a.conf"},
		{raised("100"), raised("98\nnopreempt"), "preempt_delay differs from a.conf"},
		{raised("100\npreempt_delay 30"), raised("98\npreempt_delay 30"), ""},
		{raised("100\npreempt_delay 30"), raised("90"), ""},
		{instanceWith("priority 101\npreempt_delay 30"), instanceWith(""), ""},
		{raised("100\nstate MASTER\nnopreempt"), raised("98\nnopreempt"), "ignores nopreempt here (because of state MASTER"},
		{raised("100\nstate BACKUP\nnopreempt"), raised("98\nnopreempt"), ""},
		{raised("100\nstate MASTER"), raised("98"), ""},
		{raised("252"), raised("249"), tooHigh},
		{raised("255"), raised("252"), tooHigh},
	} {
		in := singleFileInput(c.a)
		in.Files = append(in.Files, File{Path: "b.conf", Text: []byte(c.b)})
		got := render(in)
		if refused := strings.Contains(got, "NOT CONVERTED"); refused != (c.problem != "") || !strings.Contains(got, c.problem) {
			t.Errorf("%sand\n%sbecome\n%swant the problem %q", c.a, c.b, got, c.problem)
		}
	}
}

func TestANotificationMayLookForKeepalived(t *testing.T) {
	if got := convert(t, instanceWith(`notify_master "systemctl status keepalived"`)).Problems; len(got) > 0 {
		t.Errorf("the problems are %q", got)
	}
}

func TestOnlyAHashMayChooseAnotherBackend(t *testing.T) {
	for scheduler, want := range map[string]bool{"sh": true, "dh": true, "mh": true, "rr": false} {
		notes := strings.Join(convert(t, instanceWith("")+serverWith("lb_algo "+scheduler, "")).Notes, "\n")
		if strings.Contains(notes, "the scheduler "+scheduler) != want {
			t.Errorf("%s has the notes\n%s", scheduler, notes)
		}
	}
}

// syncGroupWith returns a sync group of two instances, each with its settings.
func syncGroupWith(group, first, second string) string {
	return "vrrp_sync_group both {\ngroup { web back }\n" + group + "\n}\n" + instanceWith(first) +
		"vrrp_instance back {\nvirtual_ipaddress { 192.0.2.101 dev eth0 }\n" + second + "\n}\n"
}

func TestASyncGroupKeepsItsMeaning(t *testing.T) {
	const tell, owner, weighs = "notify_master /bin/tell", "state MASTER\npriority 255", "track_script { web weight 5 }"
	for _, c := range []struct {
		name, text, field string
		want              int
	}{
		{"each instance notifies", syncGroupWith("", tell, tell), "[/bin/tell]", 2},
		{"each instance tracks its interface", syncGroupWith("", "interface eth0", "interface eth1"), "- interface: eth", 2},
		{"an owner's check loses its weight", definedScript + syncGroupWith("track_script { web weight -5 }", owner, owner), "requireHostChecks", 1},
		{"a weight of all instances counts once", definedScript + syncGroupWith("sync_group_tracking_weight", weighs, weighs), "weight: 5", 1},
		{"a second list is skipped", strings.Replace(syncGroupWith("group { back }", "", ""), "web back", "web", 1), "movesWith", 0},
		{"the second group of a name is skipped", "vrrp_sync_group both {\ngroup { other }\n}\n" + syncGroupWith("", "", ""), "movesWith", 0},
	} {
		if got := convert(t, c.text); strings.Count(string(got.YAML), c.field) != c.want || len(got.Problems) > 0 {
			t.Errorf("%s: want %s %d times, got\n%s", c.name, c.field, c.want, got.YAML)
		}
	}
}

func TestAnOrdinaryFileGetsFourNotesWithTheAdviceFirst(t *testing.T) {
	const global = "global_defs {\nrouter_id a\nnotification_email { a@example.com }\nsmtp_server 192.0.2.25\n}\n"
	instance := instanceWith("state MASTER\npriority 100\nnopreempt\nvirtual_router_id 51\nauthentication { auth_pass word }\n" +
		"track_script { web weight -20 }\nnotify /bin/tell\nvirtual_ipaddress_excluded { 2001:db8::9/64 }")
	got := convert(t, global+definedScript+instance+serverWith("lb_algo sh", "nb_get_retry 3"))
	wanted := []string{
		"adds IPv6 VIPs to lo", "pass the files of all hosts", "notification_email, authentication",
		"need them: nb_get_retry, nopreempt with state MASTER, router_id, smtp_server, virtual_router_id",
	}
	if !slices.EqualFunc(got.Notes, wanted, strings.Contains) || !strings.Contains(string(got.YAML), "fall: 2") {
		t.Errorf("got\n%s%s", got.YAML, strings.Join(got.Notes, "\n"))
	}
}

func TestAChosenAdvertIntGetsANoteOnTheFailoverTimeout(t *testing.T) {
	plain := convert(t, instanceWith("nopreempt"))
	for settings, want := range map[string]string{
		"":                                   "",
		"advert_int 1.0":                     "",
		"advert_int soon":                    "",
		"advert_int 5":                       "15s",
		"advert_int 2\ndown_timer_adverts 5": "10s",
		"advert_int 255":                     "1m0s",
		"advert_int 0.5":                     "1.5s",
		"advert_int 0.1":                     "300ms",
		"advert_int 0.01":                    "150ms",
	} {
		got := convert(t, instanceWith("nopreempt\n"+settings))
		_, rest, _ := strings.Cut(strings.Join(got.Notes, "\n"), `add "failoverTimeout: `)
		if advised, _, _ := strings.Cut(rest, `"`); advised != want {
			t.Errorf("%q has the notes %q, want the timeout %q", settings, got.Notes, want)
		}
		if string(got.YAML) != string(plain.YAML) {
			t.Errorf("%q changes the file:\n%s", settings, got.YAML)
		}
	}
}

func TestMoreVIPsThanAFileMayHaveNeedADecision(t *testing.T) {
	var further strings.Builder
	for i := range lbyaml.MostVIPs {
		fmt.Fprintf(&further, "10.0.%d.%d\n", i/200, i%200+1)
	}
	got := convert(t, instanceWith("virtual_ipaddress_excluded {\n"+further.String()+"}")).Problems
	if len(got) != 1 || !strings.Contains(got[0], "the file has 2001 VIPs") {
		t.Errorf("the problems are %q", got)
	}
}

// A VIP's gateway routes only packets from that VIP, so it does not replace a route for the host or for forwarded packets.
func TestTheAdviceForADefaultRouteIsANotifyCommand(t *testing.T) {
	for _, route := range []string{"0.0.0.0/0 via 192.0.2.254", "default via 2001:db8::1 dev eth0"} {
		advice := strings.Join(convert(t, instanceWith("virtual_routes {\n"+route+"\n}")).Problems, "\n")
		if !strings.Contains(advice, `"ip route replace ROUTE" for the state MASTER`) || strings.Contains(advice, "gateway") {
			t.Errorf("the advice for %s is %q", route, advice)
		}
	}
}

func TestAnAddressThatCannotBeHeldNeverGetsTheSettingsOfItsGroup(t *testing.T) {
	instance := func(name, first, second string) string {
		return fmt.Sprintf("vrrp_instance %s {\nvirtual_ipaddress {\n%s\n%s\n}\ntrack_script { web }\nnotify /bin/tell\n}\n", name, first, second)
	}
	for first, second := range map[string]string{
		"fe80::80/64": "2001:db8::80", "169.254.0.80": "192.0.2.80", "127.0.0.80": "192.0.2.80", "::ffff:192.0.2.81": "2001:db8::80",
		twoHosts[0].String(): "192.0.2.80", "192.0.2.81 dev lo": "192.0.2.80",
	} {
		got := convert(t, definedScript+instance("a", first, second))
		var file struct {
			VIPs []struct {
				Address, MovesWith string
				HostChecks, Notify []any
			}
		}
		if err := yaml.Unmarshal(got.YAML, &file); err != nil {
			t.Fatal(err)
		}
		vip := file.VIPs[0]
		hasSettings := len(vip.HostChecks) > 0 && len(vip.Notify) > 0 && vip.MovesWith == ""
		if vip.Address != second || !hasSettings || len(got.Problems) == 0 {
			t.Errorf("%s: got\n%s", first, got.YAML)
		}
	}

	got := convert(t, definedScript+instance("a", "fe80::1", "2001:db8:a::1")+instance("b", "fe80::1", "2001:db8:b::1"))
	if !strings.Contains(string(got.YAML), "2001:db8:b::1") {
		t.Errorf("two instances with the same link-local address give\n%s", got.YAML)
	}
}
