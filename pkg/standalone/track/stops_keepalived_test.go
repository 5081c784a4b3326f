package track

import "testing"

func judgeStop(t *testing.T, settings, text string) string {
	t.Helper()
	switch stops := FindStops(fileWith(t, settings, script(t, text)), own); {
	case len(stops) == 0:
		return "nothing"
	case stops[0].Certain:
		return "failure"
	}
	return "note"
}

func TestOnlyACommandThatStopsKeepalivedIsAFailure(t *testing.T) {
	for want, scripts := range map[string][]string{
		"failure": {
			"pidof nginx || systemctl stop keepalived.service", "  killall -9 keepalived || true", "/etc/init.d/keepalived stop",
			"# it's dead\nif [ \"$n\" = '0' ]; then sudo service keepalived stop; fi\nexit 0", "[ $# = 0 ] && pkill keepalived # go\ndate",
			`kill "$(cat /run/keepalived.pid)"; exit 0`, "if dead; then kill -9 `pidof keepalived`; fi; exit 0",
			"mysql <<EOF\nselect 1\nEOF\n/bin/systemctl stop keepalived",
		},
		"note": {
			`echo "down; systemctl stop keepalived"`, "logger will stop keepalived", "cat <<EOF\npkill keepalived\nEOF",
			"pkill keepalived-exporter", "pkill -HUP keepalived", "systemctl stop keepalived\nexit 1",
			"pidof nginx || killall -9 keepalived", "if dead; then\n  pkill keepalived # go\nfi\n# end\n",
			"if dead; then kill `pidof keepalived` 2>&1; else exit 0; fi",
		},
		"nothing": {
			"# systemctl stop keepalived", "true # ; pkill keepalived", "killall -0 nginx >> /var/log/keepalived.log",
			"/etc/keepalived/stop nginx", "kill $(cat /etc/keepalived/nginx.pid)",
		},
	} {
		for _, text := range scripts {
			if got := judgeStop(t, "hostChecks: [{command: [sh, %s]}]", text); got != want {
				t.Errorf("%s: got %s, want %s", text, got, want)
			}
		}
	}
}

func TestAStopIsOnlyANoteIfTheVIPMayMoveWithoutIt(t *testing.T) {
	const ranked = "preempt: true, priorities: {192.0.2.1: 100, 192.0.2.2: 90}, "
	for settings, want := range map[string]string{
		ranked + "hostChecks: [{command: [%s], weight: -20}]": "note",
		ranked + "hostChecks: [{command: [%s], weight: 2}]":   "failure",
		ranked + "hostChecks: [{command: [%s], weight: -11}]": "note",
		ranked + "hostChecks: [{command: [%s], weight: -10}]": "failure",
		ranked + "hostChecks: [{command: [%s], weight: 10}]":  "failure",
		"notify: [{command: [%s]}]":                           "note",
	} {
		for _, text := range []string{"systemctl stop keepalived; exit 1", "pkill keepalived"} {
			if got := judgeStop(t, settings, text); got != want {
				t.Errorf("%s with %q: got %s, want %s", settings, text, got, want)
			}
		}
	}
}

func TestAStopIsOnlyANoteBesideACheckOfTheSameServer(t *testing.T) {
	const text = "[ -e /run/nginx.pid ] || systemctl stop keepalived # unlike /run/down"
	for other, want := range map[string]string{
		"{command: [test, -e, /run/nginx.pid]}":             "note",
		"{command: [test, -e, /run/nginx.pid], weight: -5}": "failure",
		"{command: [test, '!', -e, /run/down]}":             "failure",
		"{command: ['[', -e, /run/up, ']']}":                "failure",
		"{port: 22}":                                        "failure",
	} {
		settings := "preempt: true, priorities: {192.0.2.1: 100, 192.0.2.2: 90}, hostChecks: [{command: [%s, /run/nginx.pid]}, " + other + "]"
		if got := judgeStop(t, settings, text); got != want {
			t.Errorf("beside %s: got %s, want %s", other, got, want)
		}
	}
}
