package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// mutePorts is the set of ports from which the fabric drops packets. deaf is the set of ports to
// which it sends none.
const mutePorts, deafPorts = "mute", "deaf"

// cutSets are the sets that contain a node's port while the node is cut off from the LAN.
var cutSets = map[cluster.FaultKind][]string{
	cluster.CutLAN:       {mutePorts, deafPorts},
	cluster.CutSending:   {mutePorts},
	cluster.CutReceiving: {deafPorts},
}

// lanRules are nftables rules of the fabric. They drop packets that enter or leave a cut port
// through the bridge. Packets of the fabric itself still pass, because they are the way to the API
// server.
func lanRules() io.Reader {
	return strings.NewReader(`table bridge lab {
	set ` + mutePorts + ` { type ifname; }
	set ` + deafPorts + ` { type ifname; }
	chain forward {
		type filter hook forward priority 0;
		iifname @` + mutePorts + ` drop
		oifname @` + deafPorts + ` drop
	}
}
`)
}

// apiRules drop a node's packets to and from the API server.
func (d *Driver) apiRules() io.Reader {
	var in, out strings.Builder
	servers := topology.Addresses(d.config.Families.API())
	for i := 1; i <= d.config.ControlPlanes; i++ {
		servers = append(servers, d.config.Families.MemberAddress(i))
	}
	if d.config.stacked() {
		servers = append(servers, d.config.Families.KubernetesService())
	}
	for _, a := range servers {
		family := "ip6"
		if a.Is4() {
			family = "ip"
		}
		fmt.Fprintf(&in, "\t\t%s saddr %s drop\n", family, a)
		fmt.Fprintf(&out, "\t\t%s daddr %s drop\n", family, a)
	}
	chain := "\tchain %s {\n\t\ttype filter hook %s priority 0;\n%s\t}\n"
	return strings.NewReader("table inet lab {\n" +
		fmt.Sprintf(chain, "input", "input", in.String()) +
		fmt.Sprintf(chain, "output", "output", out.String()) +
		fmt.Sprintf(chain, "forward", "forward", in.String()+out.String()) + "}\n")
}

func (d *Driver) cutAPI(ctx context.Context, n *node) error {
	if n.noAPI {
		return nil
	}
	if err := d.do(ctx, n.name, d.apiRules(), "nft", "-f", "-"); err != nil {
		return err
	}
	n.noAPI = true
	return nil
}

// cut returns a function that cuts a node off from the LAN.
func (d *Driver) cut(kind cluster.FaultKind) func(context.Context, *node) error {
	return func(ctx context.Context, n *node) error {
		if n.cuts[kind] {
			return nil
		}
		n.cuts[kind] = true
		return d.setPort(ctx, "add", n, cutSets[kind])
	}
}

func (d *Driver) setPort(ctx context.Context, verb string, n *node, sets []string) error {
	for _, set := range sets {
		element := fmt.Sprintf("{ %q }", topology.Port(n.name))
		if err := d.do(ctx, topology.Fabric, nil, "nft", verb, "element", "bridge", "lab", set,
			element); err != nil {
			return err
		}
	}
	return nil
}

// cutCarrier sets the other end of a node's cable down.
func (d *Driver) cutCarrier(ctx context.Context, n *node) error {
	if n.noCarrier {
		return nil
	}
	if err := d.do(ctx, topology.Fabric, nil, "ip", "link", "set", topology.Port(n.name),
		"down"); err != nil {
		return err
	}
	n.noCarrier = true
	return nil
}

// heal ends all faults of a node.
func (d *Driver) heal(ctx context.Context, n *node) error {
	if err := d.unpinAPI(ctx, n); err != nil {
		return err
	}
	if err := d.reconnect(ctx, n); err != nil {
		return err
	}
	if n.off {
		return d.powerOn(ctx, n)
	}
	return errors.Join(d.replaceSpeakerPod(ctx, n), start(n.services))
}

// reconnect ends all cuts of a node.
func (d *Driver) reconnect(ctx context.Context, n *node) error {
	var sets []string
	for kind := range n.cuts {
		sets = append(sets, cutSets[kind]...)
	}
	clear(n.cuts)
	slices.Sort(sets)
	if err := d.setPort(ctx, "delete", n, slices.Compact(sets)); err != nil {
		return err
	}
	if n.noCarrier {
		if err := d.do(ctx, topology.Fabric, nil, "ip", "link", "set", topology.Port(n.name),
			"up"); err != nil {
			return err
		}
		n.noCarrier = false
	}
	if n.noAPI {
		if err := d.do(ctx, n.name, nil, "nft", "delete", "table", "inet", "lab"); err != nil {
			return err
		}
		n.noAPI = false
	}
	return nil
}
