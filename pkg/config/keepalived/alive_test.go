package keepalived

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/plan"
)

// TestAliveExample converts a complete alive.yaml to lb.yaml, and lb.yaml to the VIPs that speakers
// read.
func TestAliveExample(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("testdata/alive/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	lb, notes, err := Alive("alive.yaml", []byte(read("alive.yaml")))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(read("lb.yaml"), string(lb)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(read("notes.txt"), strings.Join(notes, "\n")+"\n"); diff != "" {
		t.Error(diff)
	}
	file, err := lbyaml.ParseHostFile("lb.yaml", lb)
	if err != nil {
		t.Fatal(err)
	}
	objects, err := yaml.Marshal(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(read("objects.yaml"), string(objects)); diff != "" {
		t.Error(diff)
	}
	result := plan.Node(plan.Snapshot{NodeSettings: plan.NodeSettings{Node: "lb1"}, VIPs: file.VIPs})
	for _, part := range result.VIPPlans {
		if part.Problem != nil || part.Backends.String() != "3/3" || len(part.Checked) != 3 {
			t.Errorf("VIP %s: %v, %s backends, %d with a check", part.VIP, part.Problem, part.Backends,
				len(part.Checked))
		}
	}
}

// aliveYAMLWithPort returns an alive.yaml with one port. The texts are indented by 8 columns.
func aliveYAMLWithPort(server, check string) string {
	return `instances:
- vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
  ipvs:
    ips: [192.0.2.20]
    ports:
    - port: 80
      virtual_server_config: |` + server + `
      raw_check: |` + check + "\n"
}

// FuzzAlive converts arbitrary text, and a port with an arbitrary check. A result must be a valid
// lb.yaml, and notes must have one line.
func FuzzAlive(f *testing.F) {
	example, err := os.ReadFile("testdata/alive/alive.yaml")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(string(example), "TCP_CHECK {\n connect_port 80\n}")
	f.Add("", `HTTP_GET { url { path "/a b" status_code 200 } } # !`)
	f.Fuzz(func(t *testing.T, text, check string) {
		port, err := yaml.Marshal(map[string]any{"port": 80, "raw_check": check})
		if err != nil {
			t.Skip("not a text of YAML")
		}
		withCheck := "instances: [{vip: {vip: 192.0.2.118, peer: [192.0.2.1]}, ipvs: {ips: [192.0.2.20], ports: []}}]"
		withCheck = strings.Replace(withCheck, "ports: []}}]", "ports: ["+flow(t, port)+"]}}]", 1)
		for _, alive := range []string{text, withCheck} {
			lb, notes, err := Alive("alive.yaml", []byte(alive))
			if err != nil {
				continue
			}
			if _, err := lbyaml.ParseHostFile("lb.yaml", lb); err != nil {
				t.Errorf("%v in\n%s", err, lb)
			}
			for _, note := range notes {
				if strings.ContainsAny(note, "\n\r\x1b") {
					t.Errorf("%q is more than a line", note)
				}
			}
		}
	})
}

// flow returns YAML in one line.
func flow(t *testing.T, text []byte) string {
	t.Helper()
	line, err := yaml.YAMLToJSON(text)
	if err != nil {
		t.Skip("not a text of YAML")
	}
	return string(line)
}

func TestAnAliveYAMLThatWouldGrowTooLargeIsRefused(t *testing.T) {
	var peers strings.Builder
	for i := range maxPeers + 1 {
		fmt.Fprintf(&peers, "10.1.%d.%d, ", i/200, i%200+1)
	}
	for want, rest := range map[string]string{
		"more than 2000 hosts": peers.String() + "]}",
		"more than 500000 servers": "192.0.2.1]}, ipvs: {ips: [" + peers.String() + "], ports: [" +
			strings.Repeat("{port: 80}, ", 250) + "]}",
	} {
		_, _, err := Alive("alive.yaml", []byte("instances: [{vip: {vip: 192.0.2.9, peer: ["+rest+"}]"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200v, want %q", err, want)
		}
	}
}

// aliveCase is an alive.yaml from testdata/cases with its expected result. If Error ends with …, it is only a prefix.
type aliveCase struct {
	Name, Alive, Want, Error string
	Notes                    []string
}

func TestAliveCases(t *testing.T) {
	for _, file := range []string{"alive.yaml", "alive-errors.yaml"} {
		text, err := os.ReadFile("testdata/cases/" + file)
		if err != nil {
			t.Fatal(err)
		}
		var cases []aliveCase
		if err := yaml.UnmarshalStrict(text, &cases); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		for _, want := range cases {
			lb, notes, err := Alive("alive.yaml", []byte(want.Alive))
			got := aliveCase{Name: want.Name, Alive: want.Alive, Want: string(lb), Notes: notes}
			if err != nil {
				got.Error = err.Error()
			}
			if start, more := strings.CutSuffix(want.Error, "…"); more && strings.HasPrefix(got.Error, start) {
				got.Error = want.Error
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s: %s", want.Name, diff)
			}
		}
	}
}
