package traffic

import (
	"net/netip"
	"os"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// Kernel reads IPVS and conntrack, as Host does.
type Kernel interface {
	Open() (Counter, error)
	// Totals returns a text that changes whenever IPVS has had traffic, or "" if the IPVS statistics cannot be read.
	Totals() string
	// Conntrack returns the entries of connections to VIPs. Of a large table it returns a sample, and all is false.
	Conntrack(vips []netip.Addr) (entries []model.ConntrackEntry, all bool, err error)
	// Unestablished lists the TCP connections in IPVS that are still in their handshake or were reset.
	Unestablished() ([]ipvs.Connection, error)
	// ConntrackFill returns the number of conntrack entries and their limit.
	ConntrackFill() (entries, limit int)
	// ConntrackLosses returns the counters insert_failed and drop of conntrack -S.
	ConntrackLosses() (insertFailed, dropped uint64, err error)
}

// Host is the Kernel of this machine.
type Host struct {
	// Namespace is the path of an isolated datapath's network namespace, and Inside runs a function there. A host
	// datapath has neither.
	Namespace string
	Inside    func(func() error) error
	NoIPVS    bool
}

// sampledEntries limits how many conntrack entries are read at a time, to bound the CPU use. The kernel lists entries
// in hash order, so the first ones are a random sample.
const sampledEntries = 20_000

// Open implements Kernel.
func (h Host) Open() (Counter, error) {
	if h.NoIPVS || !ipvs.Loaded() {
		return ipvs.None{}, nil
	}
	return ipvs.OpenCounter(h.Namespace)
}

func (h Host) inDatapath(read func() error) error {
	if h.Inside == nil {
		return read()
	}
	return h.Inside(read)
}

// Totals implements Kernel.
func (h Host) Totals() string {
	if h.NoIPVS {
		return "no IPVS"
	}
	var text []byte
	// The error is ignored, because an empty result makes the caller read all counters.
	_ = h.inDatapath(func() (err error) {
		text, err = os.ReadFile("/proc/thread-self/net/ip_vs_stats")
		return err
	})
	return string(text)
}

// Conntrack implements Kernel.
func (h Host) Conntrack(vips []netip.Addr) (entries []model.ConntrackEntry, all bool, err error) {
	err = h.inDatapath(func() (err error) {
		entries, all, err = nftables.ConntrackEntries(vips, sampledEntries)
		return err
	})
	return entries, all, err
}

// Unestablished implements Kernel.
func (h Host) Unestablished() (connections []ipvs.Connection, err error) {
	err = h.inDatapath(func() (err error) {
		connections, err = ipvs.Unestablished()
		return err
	})
	return connections, err
}

// ConntrackFill implements Kernel. It reads the host's namespace even with an isolated datapath, because the host
// tracks the datapath's connections too, and so reaches the limit first.
func (Host) ConntrackFill() (entries, limit int) { return sysctl.Conntrack() }

// ConntrackLosses implements Kernel. With an isolated datapath it adds up both network namespaces, because both do
// SNAT.
func (h Host) ConntrackLosses() (insertFailed, dropped uint64, err error) {
	add := func() error {
		failures, drops, err := nftables.ConntrackLosses()
		insertFailed += failures
		dropped += drops
		return err
	}
	err = add()
	if err == nil && h.Inside != nil {
		err = h.Inside(add)
	}
	return insertFailed, dropped, err
}
