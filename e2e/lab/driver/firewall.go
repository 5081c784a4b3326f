package driver

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// firewallTimeout is how long firewalld may take to start. All nodes of a guest share one processor.
const firewallTimeout = 3 * time.Minute

// firewallOf returns the firewall of node i, or an empty string. The first node is 1.
func (c Config) firewallOf(i int) string {
	if len(c.Firewalls) == 0 {
		return ""
	}
	if firewall := c.Firewalls[min(i, len(c.Firewalls))-1]; firewall != None {
		return firewall
	}
	return ""
}

// prepareFirewalls gets the files of the firewalls, if a node needs them.
func (d *Driver) prepareFirewalls(ctx context.Context) (err error) {
	if slices.ContainsFunc(d.config.Firewalls, func(firewall string) bool { return firewall != None }) {
		d.firewalls, err = get(ctx, d.config.Root, "firewall", d.config.Progress)
	}
	return err
}

func (d *Driver) firewallFile(name string) string {
	return filepath.Join(d.config.Root, "e2e/firewall", name)
}

// startFirewall returns when the firewall of a booting node has its rules. As on a real machine, the
// programs of Kubernetes start later: firewalld would remove their rules.
func (d *Driver) startFirewall(ctx context.Context, n *node) error {
	firewall, f := d.config.firewallOf(n.index), d.config.Families
	if firewall == "" {
		return nil
	}
	words := func(networks []netip.Prefix) string { return strings.ReplaceAll(topology.Join(networks), ",", " ") }
	err := d.do(ctx, n.name, nil, "env", "FAIRLEAD_LAB_NODE="+n.name, "FAIRLEAD_LAB_PLUGIN="+d.config.Plugin,
		"FAIRLEAD_LAB_SERVERS="+strings.Join(d.remoteServers().layers("/usr"), ":"),
		d.firewallFile("node.sh"), firewall, d.firewalls,
		filepath.Join(d.dir.state(), firewall+"-"+n.name),
		words(f.NodeNet()), words(f.ClusterCIDRs()), words(f.ServiceCIDRs()))
	if err == nil && firewall == cluster.Firewalld {
		err = d.startFirewalld(ctx, n)
	}
	if err == nil {
		err = d.do(ctx, n.name, nil, "sh", "-c", "nft --stateless list ruleset >"+cluster.FirewallRules)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", firewall, err)
	}
	return nil
}

// startFirewalld starts the message bus and then firewalld. After the first boot the node has both
// services already.
func (d *Driver) startFirewalld(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, firewallTimeout)
	defer cancel()
	for _, daemon := range []struct {
		argv  []string
		ready string
	}{
		{[]string{"dbus-daemon", "--nofork", "--nosyslog", "--config-file=" + d.firewallFile("bus.conf")},
			"test -S /run/dbus/system_bus_socket"},
		// Each firewall-cmd --state would take a second of processor time from the daemon.
		{[]string{"firewalld", "--nofork", "--nopid", "--log-target", "console"},
			"dbus-send --system --print-reply --dest=org.fedoraproject.FirewallD1 " +
				"/org/fedoraproject/FirewallD1 org.freedesktop.DBus.Properties.Get " +
				"string:org.fedoraproject.FirewallD1 string:state | grep RUNNING"},
	} {
		name := daemon.argv[0] + "-" + n.name
		var err error
		if i := slices.IndexFunc(n.services, func(s *service) bool { return s.name == name }); i >= 0 {
			err = n.services[i].run()
		} else {
			_, err = d.nodeService(n, name, machine.Command{Host: n.name, Argv: daemon.argv})
		}
		if err != nil {
			return err
		}
		wait := "until " + daemon.ready + "; do sleep 0.5; done 2>/dev/null"
		if err := d.do(ctx, n.name, nil, "sh", "-c", wait); err != nil {
			return fmt.Errorf("%s is not ready (log: %s): %w", name, d.dir.log(name), err)
		}
	}
	return nil
}
