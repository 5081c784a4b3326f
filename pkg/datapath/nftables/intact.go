package nftables

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// mark identifies a state of the table. Comparing marks shows whether another program changed the
// table, and costs only one message to the kernel.
type mark struct {
	generation uint32 // number of transactions in the namespace, by all programs
	verified   uint32 // generation in which all elements were correct; 0 if unknown
	shape      []counted
}

// counted is a table or a chain with its number of uses. The kernel never reuses a handle.
type counted struct {
	name   string
	handle uint64
	use    uint32
}

// marks reads the parts of a mark from the kernel.
type marks interface {
	generation() (uint32, error)
	// shape returns the table and its chains, sorted by handle, or nil if the table does not exist.
	shape() ([]counted, error)
}

// guard detects changes of a table by other programs.
type guard struct {
	marks marks

	mu   sync.Mutex // held during changes of the table and by Intact
	last *mark      // state after the last Sync; nil if unknown
}

// Intact reports whether the table still has the chains that Sync left, with the same numbers of
// rules. Before the first Sync the result is true. If no program has changed a rule of the
// namespace, Intact needs only one message to the kernel. Verify checks the elements of the sets,
// Intact does not. Intact may run in any thread, at the same time as other methods.
func (g *guard) Intact() (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.intact()
}

func (g *guard) intact() (bool, error) {
	if g.last == nil {
		return true, nil
	}
	generation, err := g.marks.generation()
	if err != nil || generation == g.last.generation {
		return true, err
	}
	shape, err := g.marks.shape()
	if err != nil {
		return true, err
	}
	if !slices.Equal(shape, g.last.shape) {
		return false, nil
	}
	g.last.generation = generation
	return true, nil
}

// verify reports whether the whole table is correct. Before the first Sync the result is true.
// verify reads the table only if a program changed a rule of the namespace since the last
// successful verification. Reading takes long, so verify does not hold mu meanwhile. If another
// method changes the table at the same time, the result is meaningless.
func (g *guard) verify(read func() (asWanted bool, err error)) (bool, error) {
	g.mu.Lock()
	last := g.last
	if last == nil {
		g.mu.Unlock()
		return true, nil
	}
	before, err := g.marks.generation()
	unchanged := last.verified == before
	g.mu.Unlock()
	if unchanged || err != nil {
		return true, err
	}
	asWanted, err := read()
	if err != nil || !asWanted {
		return false, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if after, err := g.marks.generation(); err == nil && after == before && g.last == last {
		last.verified = before
	}
	return true, nil
}

// change runs a change by this package. The change may also alter the marks of chains, because
// elements of maps refer to chains. Intact must still notice earlier changes by other programs.
func (g *guard) change(run func() (changed bool, err error)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	intact, err := g.intact()
	intact = intact && err == nil && g.last != nil
	verified := intact && g.last.verified == g.last.generation
	before := g.last
	changed, err := run()
	if err != nil {
		return err
	}
	if intact {
		g.recordMark()
	}
	if verified {
		g.confirmElements(before.generation, changed)
	}
	return nil
}

// confirmElements records that all elements are correct, unless another program made a transaction
// since the given generation, when the elements were correct or were read. The caller holds mu.
func (g *guard) confirmElements(before uint32, changed bool) {
	if changed {
		before++
	}
	if g.last != nil && g.last.generation == before {
		g.last.verified = before
	}
}

// sync runs a function that reads and changes the table, and then records the state of the table.
func (g *guard) sync(run func() (changed bool, err error)) (changed bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last = nil
	before, unknown := g.marks.generation()
	changed, err = run()
	if err != nil {
		return changed, err
	}
	g.recordMark()
	if unknown == nil {
		g.confirmElements(before, changed)
	}
	return changed, nil
}

// recordMark records the state of the corrected table. After a failure, Intact always returns
// true. The caller holds mu.
func (g *guard) recordMark() {
	g.last = nil
	generation, err := g.marks.generation()
	if err != nil {
		return
	}
	if shape, err := g.marks.shape(); err == nil && shape != nil {
		g.last = &mark{generation: generation, shape: shape}
	}
}

// tableHandle is NFTA_TABLE_HANDLE (linux/netfilter/nf_tables.h). Package unix lacks the constant.
const tableHandle = 4

func (k *kernel) generation() (generation uint32, err error) {
	found := false
	err = k.query(unix.NFT_MSG_GETGEN, unix.AF_UNSPEC, 0, func(attributes []byte) {
		eachAttribute(attributes, func(kind uint16, value []byte) {
			if kind == unix.NFTA_GEN_ID {
				generation, found = uint32(numberOf(value)), true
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

func (k *kernel) shape() (shape []counted, err error) {
	err = k.query(unix.NFT_MSG_GETTABLE, unix.NFPROTO_INET, 0, func(attributes []byte) {
		table, _ := count(attributes, unix.NFTA_TABLE_NAME, tableHandle, unix.NFTA_TABLE_USE, 0)
		shape = append(shape, table)
	}, text{unix.NFTA_TABLE_NAME, k.table})
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for nftables table inet %s: %w", k.table, err)
	}
	err = k.query(unix.NFT_MSG_GETCHAIN, unix.NFPROTO_INET, netlink.Dump, func(attributes []byte) {
		chain, table := count(attributes, unix.NFTA_CHAIN_NAME, unix.NFTA_CHAIN_HANDLE,
			unix.NFTA_CHAIN_USE, unix.NFTA_CHAIN_TABLE)
		if table == k.table {
			shape = append(shape, chain)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the nftables chains: %w", err)
	}
	slices.SortFunc(shape, func(a, b counted) int { return cmp.Compare(a.handle, b.handle) })
	return shape, nil
}

// count parses a table or a chain. The parameters are the numbers of the attributes. For a chain,
// count also returns the table of the chain.
func count(attributes []byte, name, handle, use, table uint16) (c counted, of string) {
	eachAttribute(attributes, func(kind uint16, value []byte) {
		switch kind {
		case name:
			c.name = textOf(value)
		case handle:
			c.handle = numberOf(value)
		case use:
			c.use = uint32(numberOf(value))
		case table:
			of = textOf(value)
		}
	})
	return c, of
}
