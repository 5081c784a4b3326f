package nftables

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// tableFingerprint identifies a state of the table. Comparing fingerprints shows whether another program changed the
// table, and costs only one message to the kernel.
type tableFingerprint struct {
	generation         uint32 // number of transactions in the namespace, by all programs
	verifiedGeneration uint32 // the last generation at which all set elements were known to be correct; 0 if none
	useCounts          []useCount
}

// useCount identifies a table or a chain, and counts the objects that use it, such as rules and jumps. The kernel never
// reuses a handle, so a chain that was deleted and created again has a different useCount.
type useCount struct {
	name       string
	handle     uint64
	references uint32
}

// fingerprintReader reads the parts of a fingerprint from the kernel.
type fingerprintReader interface {
	generation() (uint32, error)
	// useCounts returns the table and its chains, sorted by handle, or nil if the table does not exist.
	useCounts() ([]useCount, error)
}

// changeDetector detects changes of a table by other programs.
type changeDetector struct {
	reader fingerprintReader

	mu              sync.Mutex        // held during changes of the table and by Intact
	lastFingerprint *tableFingerprint // state after the last Sync; nil if unknown
}

// Intact reports whether the table still has the chains that Sync left, with the same numbers of rules. Before the
// first Sync the result is true. If no program has changed nftables in this network namespace, Intact needs only one
// message to the kernel. Unlike Verify, it does not check the elements of the sets. Intact may run in any thread, at
// the same time as other methods.
func (d *changeDetector) Intact() (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.isIntact()
}

func (d *changeDetector) isIntact() (bool, error) {
	if d.lastFingerprint == nil {
		return true, nil
	}
	generation, err := d.reader.generation()
	if err != nil || generation == d.lastFingerprint.generation {
		return true, err
	}
	useCounts, err := d.reader.useCounts()
	if err != nil {
		return true, err
	}
	if !slices.Equal(useCounts, d.lastFingerprint.useCounts) {
		return false, nil
	}
	d.lastFingerprint.generation = generation
	return true, nil
}

// verify reports whether the whole table is correct. Before the first Sync the result is true. verify reads the table
// only if a program has changed nftables in this network namespace since the last successful verification. Reading
// takes long, so verify does not hold mu meanwhile. If another method changes the table at the same time, the result is
// meaningless.
func (d *changeDetector) verify(read func() (asWanted bool, err error)) (bool, error) {
	d.mu.Lock()
	last := d.lastFingerprint
	if last == nil {
		d.mu.Unlock()
		return true, nil
	}
	before, err := d.reader.generation()
	unchanged := last.verifiedGeneration == before
	d.mu.Unlock()
	if unchanged || err != nil {
		return true, err
	}

	asWanted, err := read()
	if err != nil || !asWanted {
		return false, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if after, err := d.reader.generation(); err == nil && after == before && d.lastFingerprint == last {
		last.verifiedGeneration = before
	}
	return true, nil
}

// trackChange calls the function run, which changes the table. It then records the table's new fingerprint, so that Intact
// does not take this change for another program's. Even a change of map elements alters the fingerprint, because jumps
// count as uses of a chain. If another program has already changed the table, the old fingerprint is kept, so that
// Intact still reports that change.
func (d *changeDetector) trackChange(run func() (changed bool, err error)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	intact, err := d.isIntact()
	intact = intact && err == nil && d.lastFingerprint != nil
	verified := intact && d.lastFingerprint.verifiedGeneration == d.lastFingerprint.generation
	before := d.lastFingerprint
	changed, err := run()
	if err != nil {
		return err
	}
	if intact {
		d.recordFingerprint()
	}
	if verified {
		d.markElementsVerified(before.generation, changed)
	}
	return nil
}

// markElementsVerified records that all set elements are correct, so that the method verify can skip reading them. The
// kernel counts all nftables transactions in a generation number. before is the generation at which the elements were
// read or known to be correct, and changed is true if this package has made one transaction since. If the generation
// shows that another program has made one too, nothing is recorded. The caller holds mu.
func (d *changeDetector) markElementsVerified(before uint32, changed bool) {
	if changed {
		before++
	}
	if d.lastFingerprint != nil && d.lastFingerprint.generation == before {
		d.lastFingerprint.verifiedGeneration = before
	}
}

// trackSync runs a function that reads and changes the table, and then records the state of the table.
func (d *changeDetector) trackSync(run func() (changed bool, err error)) (changed bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastFingerprint = nil
	before, errGeneration := d.reader.generation()
	changed, err = run()
	if err != nil {
		return changed, err
	}
	d.recordFingerprint()
	if errGeneration == nil {
		d.markElementsVerified(before, changed)
	}
	return changed, nil
}

// recordFingerprint stores the table's current fingerprint as the expected one. If it cannot be read, Intact returns
// true until the next Sync. The caller holds mu.
func (d *changeDetector) recordFingerprint() {
	d.lastFingerprint = nil
	generation, err := d.reader.generation()
	if err != nil {
		return
	}
	if useCounts, err := d.reader.useCounts(); err == nil && useCounts != nil {
		d.lastFingerprint = &tableFingerprint{generation: generation, useCounts: useCounts}
	}
}

// tableHandle is NFTA_TABLE_HANDLE (linux/netfilter/nf_tables.h), which package unix does not define.
const tableHandle = 4

func (k *netlinkTable) generation() (generation uint32, err error) {
	found := false
	err = k.queryConn.Query(unix.NFT_MSG_GETGEN, unix.AF_UNSPEC, 0, func(attributes []byte) {
		nfnetlink.EachAttribute(attributes, func(kind uint16, value []byte) {
			if kind == unix.NFTA_GEN_ID {
				generation = uint32(nfnetlink.Number(value))
				found = true
			}
		})
	})
	if err == nil && !found {
		err = errors.New("the kernel's answer has none")
	}
	if err != nil {
		return 0, fmt.Errorf("read the generation of the nftables rules: %w", err)
	}
	return generation, nil
}

func (k *netlinkTable) useCounts() (useCounts []useCount, err error) {
	err = k.queryConn.Query(unix.NFT_MSG_GETTABLE, unix.NFPROTO_INET, 0, func(attributes []byte) {
		table, _ := parseUseCount(attributes, unix.NFTA_TABLE_NAME, tableHandle, unix.NFTA_TABLE_USE, 0)
		useCounts = append(useCounts, table)
	}, nfnetlink.StringAttr(unix.NFTA_TABLE_NAME, k.name))
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for nftables table inet %s: %w", k.name, err)
	}

	err = k.queryConn.Query(unix.NFT_MSG_GETCHAIN, unix.NFPROTO_INET, netlink.Dump, func(attributes []byte) {
		chain, table := parseUseCount(attributes, unix.NFTA_CHAIN_NAME, unix.NFTA_CHAIN_HANDLE,
			unix.NFTA_CHAIN_USE, unix.NFTA_CHAIN_TABLE)
		if table == k.name {
			useCounts = append(useCounts, chain)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the nftables chains: %w", err)
	}

	slices.SortFunc(useCounts, func(a, b useCount) int { return cmp.Compare(a.handle, b.handle) })
	return useCounts, nil
}

// parseUseCount parses a table or a chain. name, handle, use and table are the netlink attribute types to read. For a
// chain, it also returns the name of the chain's table.
func parseUseCount(attributes []byte, name, handle, use, table uint16) (c useCount, of string) {
	nfnetlink.EachAttribute(attributes, func(kind uint16, value []byte) {
		switch kind {
		case name:
			c.name = nfnetlink.String(value)
		case handle:
			c.handle = nfnetlink.Number(value)
		case use:
			c.references = uint32(nfnetlink.Number(value))
		case table:
			of = nfnetlink.String(value)
		}
	})
	return c, of
}
