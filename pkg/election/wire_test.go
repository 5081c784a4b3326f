package election

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Released speakers read and write the annotations in this file during an upgrade. Each test decodes an annotation
// that has every key, and encodes it again. A renamed key gets lost on the way.

const releasedInfo = `{
	"interfaces": {"eth0": ["10.0.0.0/24"]}, "macs": {"eth0": "02:00:00:00:00:01"},
	"addresses": ["10.0.0.1"], "ends": ["10.0.0.2"],
	"closures": [{"ipv6": true, "frontends": ["web"], "why": "a firewall"}],
	"tries": true, "trusting": true, "obstacle": "no module", "bypass": "eBPF", "noRelay": "missing",
	"unfit": ["10.0.0.9"], "causes": [{"vip": "10.0.0.9", "reason": "no interface"}],
	"lack": {"module": "ip_vs_mh", "instead": "sh"}, "proxyUsesIPVS": true, "isolated": true,
	"podChecks": {"starting": true, "failed": ["10.1.0.1:80"]}, "sourceIPs": ["10.0.0.3"],
	"bgp": [{
		"peer": "tor", "router": "10.0.0.254", "local": "10.0.0.1", "since": "2026-01-02T03:04:05Z",
		"problem": "connecting", "noIPv4": true, "noIPv6": true, "noHop": true, "noExtendedHop": true,
		"noRestart": true, "sent": 1, "wanted": 2, "pending": true, "unused": ["10.0.0.8"],
		"bfdUp": true, "bfdProblem": "silent"
	}],
	"withheld": [{"vip": "10.0.0.7", "reason": "no next hop"}],
	"occupants": [{"vip": "10.0.0.6", "mac": "02:00:00:00:00:06", "interface": "eth0"}],
	"gateways": ["10.0.0.254"], "version": "v1", "firewalls": ["inet filter input"],
	"blockers": [{"vip": "10.0.0.5", "reason": "inet filter input"}],
	"signsPort": 7946, "unheardCount": 1, "unheard": ["b"], "deadNodes": ["c"], "podsUnreached": ["c"],
	"follows": true, "spare": true, "resting": true, "signsOfLife": true, "headers": true
}`

const releasedRoster = `{
	"members": {
		"a": {"called": true, "absent": true, "lives": true, "tries": true, "addresses": ["10.0.0.1"]}
	},
	"withheld": ["10.0.0.7"]
}`

const releasedSuccessions = `{
	"epoch1": {
		"successors": {"b/epoch2": ["10.0.0.8", "10.0.0.9"]},
		"reason": "node a is gone from the LAN", "written": "2026-01-02T03:04:05Z", "version": "7"
	}
}`

func TestHeartbeatInfoKeepsItsJSONKeys(t *testing.T) {
	info, err := decodeInfo(releasedInfo)
	if err != nil {
		t.Fatal(err)
	}
	wantSameJSON(t, releasedInfo, info.encode())
}

func TestRosterKeepsItsJSONKeys(t *testing.T) {
	roster := ReadRoster(annotatedLease("fairlead.dev/roster", releasedRoster))
	wantSameJSON(t, releasedRoster, roster.encode())
}

func TestSuccessionsKeepTheirJSONKeys(t *testing.T) {
	const annotation = "fairlead.dev/successors"
	successions, err := decodeSuccessions("a", annotatedLease(annotation, releasedSuccessions))
	if err != nil {
		t.Fatal(err)
	}
	written := annotatedLease(annotation, "")
	writeSuccessions(written, successions)
	wantSameJSON(t, releasedSuccessions, written.Annotations[annotation])
}

func annotatedLease(annotation, value string) *coordinationv1.Lease {
	return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{annotation: value}}}
}

func wantSameJSON(t *testing.T, released, written string) {
	t.Helper()
	var want, got any
	if err := json.Unmarshal([]byte(released), &want); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(written), &got); err != nil {
		t.Fatalf("wrote %q: %v", written, err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("JSON (-released +written):\n%s", diff)
	}
}
