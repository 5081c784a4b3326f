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
	entry   *node
	vip     netip.Addr
	service model.Frontend
	backend netip.AddrPort
	broken  error
}

// follow notices that the connection has broken, and lets IPVS count it until then.
func (c *connection) follow() {
	if c.broken != nil {
		return
	}
	if err := c.whyBroken(); err != nil {
		c.broken = fmt.Errorf("at %s %w", time.Now().Format("04:05.00"), err)
		c.setCount(0)
		return
	}
	c.setCount(1)
}

// isProxied reports whether kube-proxy has the connection. It then depends on its entry's conntrack, and has no backend in IPVS.
func (c *connection) isProxied() bool { return !c.backend.IsValid() }

func (c *connection) setCount(count int) {
	if c.entry.kernel != nil && !c.isProxied() {
		c.entry.kernel.servers.Connect(c.service, c.backend, count)
	}
}

func (c *connection) whyBroken() error {
	for _, n := range []*node{c.entry, c.entry.hostOf(c.backend.Addr())} {
		if n != nil && n.kernel == nil {
			return fmt.Errorf("%s lost its power", n.name)
		}
	}
	if _, exists := c.weight(); !exists && !c.isProxied() {
		return fmt.Errorf("%s removed the backend %v", c.entry.name, c.backend)
	}
	entries := c.entry.entries(c.vip)
	if slices.Contains(entries, c.entry) {
		return nil
	}
	for _, n := range entries {
		if n.isOn(c.vip) && n.isLocal(c.vip) {
			return fmt.Errorf("its packets went to %s instead of %s", n.name, c.entry.name)
		}
	}
	return nil
}

// weight returns the weight of the connection's backend.
func (c *connection) weight() (weight int, exists bool) {
	server, _, _ := c.entry.kernel.servers.VirtualService(c.service)
	for _, b := range server.Backends {
		if b.Addr == c.backend {
			return int(b.Weight), true
		}
	}
	return 0, false
}

// connect opens a connection to each backend of some frontends, through each node that gets the client's packets.
func (p *play) connect(args []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, text := range args {
		f := must(parseFrontend(text))
		if err := p.request(f); err != nil {
			return err
		}
		for _, n := range p.entries(f.Addr) {
			p.client.open[f] = append(p.client.open[f], n.accept(f)...)
		}
		if len(p.client.open[f]) == 0 {
			return fmt.Errorf("IPVS does not balance %s", text)
		}
	}
	return nil
}

func (n *node) accept(f model.Frontend) (opened []*connection) {
	server, marked, _ := n.kernel.servers.VirtualService(n.outsideSYNs(f))
	if !marked {
		server, _, _ = n.kernel.servers.VirtualService(f)
	}
	for _, b := range server.Backends {
		if b.Weight > 0 {
			c := &connection{entry: n, vip: f.Addr, service: server.Frontend, backend: b.Addr}
			c.follow()
			opened = append(opened, c)
		}
	}
	return opened
}

// outsideSYNs returns the virtual service to which the rules of Transparent lead new connections from outside.
func (n *node) outsideSYNs(f model.Frontend) model.Frontend {
	if vip := n.kernel.table.State().VIPs.Find(f.Addr); vip != nil && slices.Contains(vip.DivertedSYNs, f) {
		return f.ForSYNs()
	}
	return f.Outside()
}

func (p *play) disconnect(args []string) (err error) {
	p.locked(func() {
		for _, text := range args {
			err = errors.Join(err, p.client.disconnect(must(parseFrontend(text))))
		}
	})
	return err
}

// disconnect closes the connections to a frontend, and returns why some had broken.
func (c *client) disconnect(f model.Frontend) (err error) {
	for _, conn := range c.open[f] {
		conn.setCount(0)
		if conn.broken != nil {
			err = errors.Join(err, fmt.Errorf("a connection to %s broke: %w", f.Name(), conn.broken))
		}
	}
	delete(c.open, f)
	return err
}
