package standalone

import (
	"context"
	"reflect"
	"sync"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// Peers presents the routers in the configuration file to the speaker as if they were BGPPeer objects.
type Peers struct {
	mu        sync.Mutex
	peers     []*v1alpha1.BGPPeer
	passwords map[string]string
}

// Set replaces the routers, and reports whether anything changed.
func (p *Peers) Set(file *lbyaml.HostFile) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if reflect.DeepEqual(p.peers, file.Peers) && reflect.DeepEqual(p.passwords, file.Passwords) {
		return false
	}
	p.peers, p.passwords = file.Peers, file.Passwords
	return true
}

// Run blocks until the context ends. There is nothing to watch, because Set provides the routers.
func (p *Peers) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// List returns the routers in the order of the file.
func (p *Peers) List() []*v1alpha1.BGPPeer {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peers
}

// Password returns the password for the sessions of a BGPPeer, or "".
func (p *Peers) Password(peer string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.passwords[peer]
}

// WriteStatus does nothing, because there is no object to write to. "fairlead-lb status" shows this host's sessions
// instead.
func (p *Peers) WriteStatus(context.Context, *v1alpha1.BGPPeer, v1alpha1.BGPPeerStatus) error {
	return nil
}
