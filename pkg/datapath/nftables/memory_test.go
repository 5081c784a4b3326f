package nftables

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// memory is an in-memory table. Like the kernel, it rejects a whole transaction if one request is invalid.
type memory struct {
	exists bool
	content
}

func (m *memory) rules() (map[string][]string, error) {
	rules := rulesOf(mainLayout.partsIn(m.parts))
	for chain := range m.ranges {
		rules[chain] = []string{mainLayout.versionedComment(rangesComment)}
	}
	return rules, nil
}

func (m *memory) elements(of setInfo) ([]element, error) {
	if !m.exists {
		return nil, fs.ErrNotExist
	}
	return slices.DeleteFunc(slices.Clone(m.content.elements), func(e element) bool { return e.set != of.name }), nil
}

func (m *memory) contains(string, []byte) (bool, error) { return false, nil }

func (m *memory) change(_ *layout, d difference, how commitMode) error {
	next := memory{exists: d.replace, content: content{ranges: map[string]sourceRanges{}}}
	if !d.replace && !d.remove {
		if !m.exists {
			return fs.ErrNotExist
		}
		next = memory{true, content{slices.Clone(m.content.elements), maps.Clone(m.ranges), m.parts}}
	}
	next.parts = except(slices.Concat(next.parts, d.newParts), d.oldParts)
	maps.Copy(next.ranges, d.newRanges)
	all := slices.DeleteFunc(next.content.elements, func(e element) bool { return slices.Contains(d.emptied, e.set) })
	find := func(e element) int {
		return slices.IndexFunc(all, func(other element) bool { other.value = e.value; return other == e })
	}
	for _, e := range d.deletes {
		i := find(e)
		if i < 0 {
			return fs.ErrNotExist
		}
		all = slices.Delete(all, i, i+1)
	}
	for _, e := range d.adds {
		if find(e) >= 0 {
			return fs.ErrExist
		}
		all = append(all, e)
	}
	for chain := range d.oldRanges {
		delete(next.ranges, chain)
	}
	next.content.elements = all
	if how == commit {
		*m = next
	}
	return nil
}

// lines returns the sorted parts, source ranges and elements.
func (m *memory) lines() (lines []string) {
	for _, name := range m.parts {
		lines = append(lines, "part "+name)
	}
	for chain, c := range m.ranges {
		lines = append(lines, fmt.Sprint("chain ", chain, " ", c.networks))
	}
	for _, e := range m.content.elements {
		line := fmt.Sprintln(e.set, e.addr, e.backend, e.network, e.proto, e.port, ":", e.value)
		if e.set == uplinks || e.set == podLinks {
			line = e.set + " " + nfnetlink.String(e.addr.AsSlice())
		}
		lines = append(lines, unset.Replace(line))
	}
	slices.Sort(lines)
	return lines
}

// unset removes the fields that an element does not have.
var unset = strings.NewReplacer(" invalid IP", "", " invalid Prefix", "", " 0 0", "", " : \n", "", "\n", "")

// counting counts the transactions, and how often the table was read.
type counting struct {
	tableIO
	runs, reads int
}

func (c *counting) rules() (map[string][]string, error) {
	c.reads++
	return c.tableIO.rules()
}

func (c *counting) change(l *layout, d difference, how commitMode) error {
	c.runs++
	return c.tableIO.change(l, d, how)
}

func newFake() (*Table, *counting, *memory) {
	fake := &memory{}
	count := &counting{tableIO: fake}
	forget := func(func(flow) bool) error { return nil }
	return &Table{&table{name: DefaultTable, layout: mainLayout, kernel: count,
		changeDetector: changeDetector{fingerprints: &fakeFingerprints{}}, deleteFlows: forget}}, count, fake
}
