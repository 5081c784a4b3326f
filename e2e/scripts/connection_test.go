package scripts

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// connection is an open TCP connection of the client. It waits while packets get lost. As with Masquerade, it depends
// on the state of one node's IPVS. The world's mu guards it.
type connection struct {
	entryNode *node
	vip       netip.Addr
	service   model.Frontend
	backend   netip.AddrPort
	broken    error
}

// updateState notices that the connection has broken, and lets IPVS count it until then.
func (c *connection) updateState() {
	if c.broken != nil {
		return
	}
	if err := c.whyBroken(); err != nil {
		c.broken = fmt.Errorf("at %s %w", time.Now().Format("04:05.00"), err)
		c.setIPVSCount(0)
		return
	}
	c.setIPVSCount(1)
}

// isProxied reports whether kube-proxy has the connection. It then depends on its entry's conntrack, and has no backend in IPVS.
func (c *connection) isProxied() bool { return !c.backend.IsValid() }

func (c *connection) setIPVSCount(count int) {
	if c.entryNode.kernel != nil && !c.isProxied() {
		c.entryNode.kernel.ipvs.Connect(c.service, c.backend, count)
	}
}

func (c *connection) whyBroken() error {
	for _, n := range []*node{c.entryNode, c.entryNode.hostOf(c.backend.Addr())} {
		if n != nil && n.kernel == nil {
			return fmt.Errorf("%s lost its power", n.name)
		}
	}
	if _, exists := c.weight(); !exists && !c.isProxied() {
		return fmt.Errorf("%s removed the backend %v", c.entryNode.name, c.backend)
	}
	entries := c.entryNode.entryNodes(c.vip)
	if slices.Contains(entries, c.entryNode) {
		return nil
	}
	for _, n := range entries {
		if n.isLinkUpTo(c.vip) && n.isLocal(c.vip) {
			return fmt.Errorf("its packets went to %s instead of %s", n.name, c.entryNode.name)
		}
	}
	return nil
}

// weight returns the weight of the connection's backend.
func (c *connection) weight() (weight int, exists bool) {
	server, _, _ := c.entryNode.kernel.ipvs.VirtualService(c.service)
	for _, b := range server.Backends {
		if b.Addr == c.backend {
			return int(b.Weight), true
		}
	}
	return 0, false
}

// connect opens a connection to each backend of some frontends, through each node that gets the client's packets.
func (p *scriptRun) connect(args []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, text := range args {
		f := must(parseFrontend(text))
		if err := p.request(f); err != nil {
			return err
		}
		for _, n := range p.entryNodes(f.Addr) {
			p.client.openConnections[f] = append(p.client.openConnections[f], n.openToEachBackend(f)...)
		}
		if len(p.client.openConnections[f]) == 0 {
			return fmt.Errorf("IPVS does not balance %s", text)
		}
	}
	return nil
}

func (n *node) openToEachBackend(f model.Frontend) (opened []*connection) {
	server, marked, _ := n.kernel.ipvs.VirtualService(n.externalSYNService(f))
	if !marked {
		server, _, _ = n.kernel.ipvs.VirtualService(f)
	}
	for _, b := range server.Backends {
		if b.Weight > 0 {
			c := &connection{entryNode: n, vip: f.Addr, service: server.Frontend, backend: b.Addr}
			c.updateState()
			opened = append(opened, c)
		}
	}
	return opened
}

// externalSYNService returns the virtual service to which the rules of Transparent lead new connections from outside.
func (n *node) externalSYNService(f model.Frontend) model.Frontend {
	if vip := n.kernel.table.State().VIPs.Find(f.Addr); vip != nil && slices.Contains(vip.DivertedSYNs, f) {
		return f.ForSYNs()
	}
	return f.Outside()
}

func (p *scriptRun) disconnect(args []string) (err error) {
	p.locked(func() {
		for _, text := range args {
			err = errors.Join(err, p.client.disconnect(must(parseFrontend(text))))
		}
	})
	return err
}

// disconnect closes the connections to a frontend, and returns why some had broken.
func (c *client) disconnect(f model.Frontend) (err error) {
	for _, conn := range c.openConnections[f] {
		conn.setIPVSCount(0)
		if conn.broken != nil {
			err = errors.Join(err, fmt.Errorf("a connection to %s broke: %w", f.Name(), conn.broken))
		}
	}
	delete(c.openConnections, f)
	return err
}
