package driver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// apiTimeout is how long an API server may take to start. With a cold page cache and a slow disk
// it needs almost a minute.
const apiTimeout = 3 * time.Minute

// member is an API server and its etcd. Both run on the machine's own kernel, where they are fast.
type member struct {
	// index is the number of the node to which the member belongs, or 0 in a lab without --control-planes.
	index     int
	host      string
	etcd, api *service
	// kube reaches this API server and no other.
	kube kubernetes.Interface
	// ready is true from the first answer of the API server until the lab kills it.
	ready bool
}

// stacked reports whether the control plane belongs to nodes.
func (c Config) stacked() bool { return c.ControlPlanes > 0 }

// startMembers starts etcd and the API servers.
func (d *Driver) startMembers() error {
	if !d.config.stacked() {
		m := &member{host: topology.ControlPlane}
		return d.startMember(m, "", d.plane.Etcd(), d.plane.APIServer())
	}
	for i := 1; i <= d.config.ControlPlanes; i++ {
		m := &member{index: i, host: topology.Member(i)}
		if err := d.addMemberHost(m); err != nil {
			return err
		}
		etcd := d.plane.MemberEtcd(i, d.config.ControlPlanes)
		if err := d.startMember(m, "-"+topology.Node(i), etcd, d.plane.MemberAPIServer(i)); err != nil {
			return err
		}
	}
	return nil
}

func (d *Driver) addMemberHost(m *member) error {
	if err := d.addLocal(d.config.Families.MemberHost(m.index)); err != nil {
		return err
	}
	return d.local.Configure(topology.ControlPlane, d.config.Families.MemberPeerNetwork(m.index))
}

func (d *Driver) startMember(m *member, suffix string, etcd, api []string) (err error) {
	d.members = append(d.members, m)
	m.etcd, err = d.service("etcd"+suffix, machine.Command{Host: m.host, Argv: etcd, Urgent: true})
	if err != nil {
		return err
	}
	m.api, err = d.service("kube-apiserver"+suffix, machine.Command{Host: m.host, Argv: api, Urgent: true})
	if err != nil {
		return err
	}
	address := d.plane.Address()
	if m.index > 0 {
		address = d.plane.MemberAddress(m.index)
	}
	m.kube, err = d.client(m.host, address.String())
	return err
}

// client returns an administrator's client that connects from a host to an address.
func (d *Driver) client(host, address string) (kubernetes.Interface, error) {
	config := d.plane.RESTConfig()
	config.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return d.local.Dial(ctx, host, network, address)
	}
	// The host's HTTP proxies are not reachable from the lab, and cannot reach the lab.
	config.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil }
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("client of the API server: %w", err)
	}
	return kube, nil
}

// await waits until the API server is ready, or has ended.
func (m *member) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, _, before := m.api.status()
	for {
		attempt, stop := context.WithTimeout(ctx, 2*time.Second)
		last := m.kube.Discovery().RESTClient().Get().AbsPath("/readyz").Do(attempt).Error()
		stop()
		if last == nil {
			m.ready = true
			return nil
		}
		if _, pid, restarts := m.api.status(); pid == 0 || restarts > before {
			return fmt.Errorf("%s ended while it started (log: %s)", m.api.name, m.api.log)
		}
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("%s is not ready after %s (log: %s)", m.api.name, apiTimeout, m.api.log), last)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (m *member) killAPI() {
	m.ready = false
	m.api.stop(syscall.SIGKILL, killGrace)
}

// memberOf returns the member of a node, or nil.
func (d *Driver) memberOf(n *node) *member {
	if n.index > d.config.ControlPlanes {
		return nil
	}
	return d.members[n.index-1]
}

// apiDown kills all API servers. Their hosts refuse connections.
func (d *Driver) apiDown(context.Context) error {
	for _, m := range d.members {
		m.killAPI()
	}
	d.noAPI = true
	return nil
}

// apiUp also restarts kube-controller-manager, which ends in a real cluster when it loses its Lease.
// Otherwise its watches would pause for up to a minute.
func (d *Driver) apiUp(ctx context.Context) error {
	if d.noAPI {
		d.manager.stop(syscall.SIGKILL, killGrace)
	}
	d.noAPI = false
	return d.settleMembers(ctx)
}

// settleMembers makes the control plane follow a fault. If etcd has a quorum, it returns when the API servers are ready.
func (d *Driver) settleMembers(ctx context.Context) error {
	if err := d.updateRoutes(ctx); err != nil {
		return err
	}
	quorum := d.quorum()
	if len(quorum) == 0 {
		d.manager.stop(syscall.SIGKILL, killGrace)
	}
	if len(quorum) == 0 || d.noAPI {
		return nil
	}
	for _, m := range quorum {
		if err := m.api.run(); err != nil {
			return err
		}
	}
	if err := d.awaitMembers(ctx, quorum); err != nil {
		return err
	}
	return d.manager.run()
}

// awaitMembers waits for API servers that start, and lets the administrator use them.
func (d *Driver) awaitMembers(ctx context.Context, members []*member) error {
	for _, m := range members {
		if m.ready {
			continue
		}
		if err := m.await(ctx); err != nil {
			return err
		}
	}
	return d.updateRoutes(ctx)
}

// quorum returns the members that can write, if they are more than half of all.
func (d *Driver) quorum() (members []*member) {
	for _, m := range d.members {
		link := d.linkOf(m.index)
		if !link.off && (len(d.members) == 1 || !link.cut()) {
			members = append(members, m)
		}
	}
	if 2*len(members) <= len(d.members) {
		return nil
	}
	return members
}

// silenceMember drops all packets of a node's member, so that nobody hears of its death.
func (d *Driver) silenceMember(ctx context.Context, n *node) error {
	m := d.memberOf(n)
	if m == nil {
		return nil
	}
	m.ready = false
	return d.changeRoutes(ctx, func(r *apiRoutes) {
		r.links[n.index] = link{off: true}
		r.ready[n.index] = false
	})
}

func (d *Driver) killMember(n *node) {
	if m := d.memberOf(n); m != nil {
		m.killAPI()
		m.etcd.stop(syscall.SIGKILL, killGrace)
	}
}

// bootMember starts a node's etcd member on a new host, which knows none of the old connections. The API server starts
// when etcd has a quorum.
func (d *Driver) bootMember(n *node) error {
	m := d.memberOf(n)
	if m == nil {
		return nil
	}
	if err := d.local.Delete(m.host); err != nil {
		return err
	}
	if err := d.addMemberHost(m); err != nil {
		return err
	}
	return m.etcd.run()
}

// onMember returns a function that acts on the member of a node.
func (d *Driver) onMember(act func(context.Context, *member) error) func(context.Context, *node) error {
	return func(ctx context.Context, n *node) error {
		m := d.memberOf(n)
		if m == nil {
			return fmt.Errorf("node %s has no part of the control plane: this lab runs with --control-planes %d",
				n.name, d.config.ControlPlanes)
		}
		return act(ctx, m)
	}
}

// listMembers describes the members that belong to nodes.
func (d *Driver) listMembers(ctx context.Context) ([]cluster.Member, error) {
	d.change.Lock()
	defer d.change.Unlock()
	members := []cluster.Member{}
	for _, m := range d.members[:d.config.ControlPlanes] {
		listed := cluster.Member{
			Node: topology.Node(m.index), Host: m.host, Off: d.linkOf(m.index).off, Endpoint: d.isEndpoint(m),
		}
		if !listed.Off {
			status, err := d.etcdStatus(ctx, m)
			listed.Leader = err == nil && status.leads()
			listed.Clients, err = d.clientsOf(ctx, m)
			if err != nil {
				return nil, err
			}
		}
		members = append(members, listed)
	}
	return members, nil
}
