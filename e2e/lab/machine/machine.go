// Package machine simulates hosts with network namespaces on the running kernel, and runs commands
// on the hosts. A Machine owns the namespaces with its prefix and all processes there, and never
// touches other namespaces. A caller may adopt the namespace of its own process as a host.
package machine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/vishvananda/netns"
)

// Machine manages the hosts on one kernel, and is safe for concurrent use.
type Machine struct {
	prefix string

	mu    sync.Mutex
	hosts map[string]*space
}

// New returns a machine without hosts. The name of a network namespace is the prefix followed by
// the host's name.
func New(prefix string) *Machine {
	return &Machine{prefix: prefix, hosts: map[string]*space{}}
}

// Adopt makes the network namespace of this process a host.
func (m *Machine) Adopt(name string, overlays ...Overlay) error {
	s, err := newSpace(func() error { return enterOverlays(overlays) })
	if err != nil {
		return fmt.Errorf("host %s: %w", name, err)
	}
	return m.keep(name, s)
}

// Add creates a host and its network.
func (m *Machine) Add(host Host) error {
	if _, err := m.space(host.Name); err == nil {
		return fmt.Errorf("host %s exists already: choose another name", host.Name)
	}
	s, err := newSpace(func() error {
		if _, err := netns.NewNamed(m.prefix + host.Name); err != nil {
			return fmt.Errorf("make network namespace: %w", err)
		}
		if err := enterOverlays(host.Overlays); err != nil {
			return err
		}
		if host.Private {
			return enterPrivateNamespaces(host.Name)
		}
		return nil
	})
	if err == nil {
		err = m.keep(host.Name, s)
	}
	if err != nil {
		return fmt.Errorf("host %s: %w", host.Name, err)
	}
	if err := m.Configure(host.Name, host.Network); err != nil {
		return errors.Join(err, m.Delete(host.Name))
	}
	return nil
}

func (m *Machine) keep(name string, s *space) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.hosts[name]; ok {
		s.close()
		return fmt.Errorf("host %s exists already", name)
	}
	m.hosts[name] = s
	return nil
}

func (m *Machine) space(name string) (*space, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, ok := m.hosts[name]
	if !ok {
		return nil, fmt.Errorf("no host is named %s", name)
	}
	return s, nil
}

// Delete kills all processes of a host, and removes the host and its network. A missing host is no
// error.
func (m *Machine) Delete(name string) error {
	m.mu.Lock()
	s, ok := m.hosts[name]
	delete(m.hosts, name)
	m.mu.Unlock()
	if !ok {
		return nil
	}
	err := KillAll(m.prefix + name)
	// The kernel would delete the veths too, but only some time after the namespace.
	err = errors.Join(err, s.do(deleteVeths))
	s.close()
	return errors.Join(err, Remove(m.prefix+name))
}

// Namespace returns the name of a host's network namespace below /run/netns.
func (m *Machine) Namespace(host string) string { return m.prefix + host }

// Dial connects from a host to an address. Dial does not resolve names.
func (m *Machine) Dial(ctx context.Context, host, network, address string) (net.Conn, error) {
	s, err := m.space(host)
	if err != nil {
		return nil, err
	}
	inside, err := newSpace(func() error { return netns.Set(s.ns) })
	if err != nil {
		return nil, fmt.Errorf("enter host %s: %w", host, err)
	}
	defer inside.close()
	var conn net.Conn
	err = inside.do(func() error {
		conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// waitBriefly waits before the next check whether processes have died.
func waitBriefly() { time.Sleep(5 * time.Millisecond) }
