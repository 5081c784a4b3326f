package driver

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

func TestInvalidConfigIsRefused(t *testing.T) {
	good := Config{Nodes: 3, Product: ProductNone, Command: []string{"true"}}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	for name, change := range map[string]func(*Config){
		"no command":                     func(c *Config) { c.Command = nil },
		"two control planes":             func(c *Config) { c.ControlPlanes = 2 },
		"more control planes than nodes": func(c *Config) { c.ControlPlanes, c.Nodes = 3, 2 },
		"no nodes":                       func(c *Config) { c.Nodes = 0 },
		"unknown plugin":                 func(c *Config) { c.Plugin = "weave" },
		"unknown firewall":               func(c *Config) { c.Firewalls = []string{"ufw", "pf"} },
		"too many nodes":                 func(c *Config) { c.Nodes = topology.MaxNodes + 1 },
		"unknown product":                func(c *Config) { c.Product = "other" },
		"an empty product":               func(c *Config) { c.Product = "" },
	} {
		bad := good
		change(&bad)
		if err := bad.Validate(); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestCalicoNeedsASetupAndItsFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"calico", "calico-ipam", "crds.yaml"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	good := Config{
		Nodes: 2, Product: ProductNone, Command: []string{"true"}, Families: topology.Families{V4: true},
		Plugin: "calico", Calico: dir, CalicoSetup: "ipip",
	}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	for want, change := range map[string]func(*Config){
		"has no calico":           func(c *Config) { c.Calico = t.TempDir() },
		"has no bpftool":          func(c *Config) { c.CalicoSetup = "ebpf" },
		"want one of crosssubnet": func(c *Config) { c.CalicoSetup = "wireguard" },
		"needs IPv4":              func(c *Config) { c.Families = topology.Families{V6: true} },
	} {
		bad := good
		change(&bad)
		if err := bad.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

func TestCommandEnvironment(t *testing.T) {
	plane, err := control.New(t.TempDir(), "/kubernetes", topology.Families{V4: true}, 0)
	if err != nil {
		t.Fatal(err)
	}
	d := &Driver{plane: plane, dir: &runDir{path: "/run-dir"}, config: Config{Env: []string{
		"PATH=/bin", "HOME=/root", "KUBECONFIG=/other", "https_proxy=http://proxy", "HTTP_PROXY=x",
		"GOFLAGS=-mod=mod", "FAIRLEAD_LAB=/old",
	}}}
	env := d.commandEnv()
	slices.Sort(env)
	want := []string{
		"FAIRLEAD_LAB=/run-dir/state/lab.sock", "FAIRLEAD_LAB_LOGS=/run-dir/logs",
		"GOFLAGS=-mod=mod", "HOME=/root",
		"KUBECONFIG=" + plane.AdminKubeconfig(), "PATH=/run-dir/bin:/bin",
	}
	if !slices.Equal(env, want) {
		t.Errorf("got %q, want %q", env, want)
	}
}

func TestGuestsOfTwoRunsDoNotShareAProcessor(t *testing.T) {
	registry := t.TempDir()
	var usable unix.CPUSet
	if err := unix.SchedGetaffinity(0, &usable); err != nil {
		t.Fatal(err)
	}
	taken := map[int]bool{}
	for run := range usable.Count() + 1 {
		processors, lock, err := takeProcessor(registry)
		if err != nil {
			t.Fatal(err)
		}
		if none := run == usable.Count() || usable.Count() == 1; none != (processors == nil) {
			t.Fatalf("run %d of %d processors got %v", run, usable.Count(), processors)
		}
		for _, processor := range processors {
			if taken[processor] || !usable.IsSet(processor) {
				t.Errorf("run %d got processor %d, taken: %v", run, processor, taken)
			}
			taken[processor] = true
		}
		defer func() { _ = lock.Close() }()
	}
}

func TestClustersShareProgramsButNoFiles(t *testing.T) {
	first := &runDir{path: t.TempDir()}
	second, err := first.newPart("second")
	if err != nil {
		t.Fatal(err)
	}
	for _, paths := range [][2]string{
		{first.file("admin.kubeconfig"), second.file("admin.kubeconfig")},
		{first.log("etcd"), second.log("etcd")},
		{first.socket(), second.socket()},
	} {
		if paths[0] == paths[1] || !strings.HasPrefix(paths[1], first.path) ||
			!exists(filepath.Dir(paths[1])) {
			t.Errorf("the first cluster has %s, the second cluster %s", paths[0], paths[1])
		}
	}
	if first.bin() != second.bin() {
		t.Errorf("the clusters have programs in %s and in %s", first.bin(), second.bin())
	}
}

func TestImpossibleSecondClusterIsRefused(t *testing.T) {
	good := Config{Nodes: 3, Product: ProductFairlead}
	for name, c := range map[string]struct {
		lab   *Driver
		nodes int
		want  string
	}{
		"no nodes":       {&Driver{config: good}, 0, "want 1 to 247"},
		"too many nodes": {&Driver{config: good}, 248, "want 1 to 247"},
		"a second cluster exists": {
			&Driver{config: good, second: &Driver{}}, 2, "lab second delete",
		},
		"a request to the second cluster": {
			&Driver{config: good, x: counts{nodes: 3}}, 2, "of the first cluster",
		},
		"without the product": {
			&Driver{config: Config{Nodes: 3, Product: ProductNone}}, 2, "--product none",
		},
	} {
		if _, err := c.lab.addSecond(t.Context(), c.nodes); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error %v, want one with %q", name, err, c.want)
		}
	}
}

func TestSecondClusterContinuesTheNumbersOfTheFirst(t *testing.T) {
	first := &Driver{config: Config{Nodes: 3}}
	second := &Driver{config: Config{Nodes: 2}, x: counts{nodes: 3, controllers: 2}}
	if got := first.nodeNumbers(); !slices.Equal(got, []int{1, 2, 3}) {
		t.Errorf("the first cluster has nodes %v", got)
	}
	if got := second.nodeNumbers(); !slices.Equal(got, []int{4, 5}) {
		t.Errorf("the second cluster has nodes %v", got)
	}
	second.controllers = []*service{{command: machine.Command{Host: "fairlead-controller-2"}}}
	second.config.Families = topology.Families{V4: true}
	for _, host := range second.hosts() {
		if want := "172.30.128.10"; host.Role == cluster.RoleController &&
			host.Addresses[0].String() != want {
			t.Errorf("%s has %v, want %s", host.Name, host.Addresses, want)
		}
	}
}

func TestAPIRulesBlockTheAPIServerInBothDirections(t *testing.T) {
	d := &Driver{config: Config{Families: topology.Families{V4: true, V6: true}}}
	text, err := io.ReadAll(d.apiRules())
	if err != nil {
		t.Fatal(err)
	}
	for _, rule := range []string{
		"ip saddr 172.30.0.1 drop", "ip daddr 172.30.0.1 drop", "ip6 saddr fd30::1 drop",
		"ip6 daddr fd30::1 drop",
	} {
		if strings.Count(string(text), rule) != 2 {
			t.Errorf("rule %q must exist twice (for forwarded and for local packets):\n%s", rule,
				text)
		}
	}
}

func TestOutputIsLimited(t *testing.T) {
	var l limited
	big := make([]byte, maxOutput)
	for range 3 {
		if n, err := l.Write(big); n != len(big) || err != nil {
			t.Fatalf("wrote %d, %v", n, err)
		}
	}
	if len(l.String()) != maxOutput {
		t.Errorf("%d bytes of the output remain", len(l.String()))
	}
}

func TestTheLastFirewallIsForAllOtherNodes(t *testing.T) {
	config := Config{Firewalls: []string{"ufw", None, "firewalld"}}
	for i, want := range []string{"ufw", "", "firewalld", "firewalld"} {
		if got := config.firewallOf(i + 1); got != want {
			t.Errorf("node %d has the firewall %q, want %q", i+1, got, want)
		}
	}
}
