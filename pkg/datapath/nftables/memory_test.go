package nftables

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// memoryTable is an in-memory table. Like the kernel, it rejects a whole transaction if one request is invalid.
type memoryTable struct {
	exists bool
	tableContent
}

func (m *memoryTable) ruleComments() (map[string][]string, error) {
	rules := ruleCommentsOf(mainLayout.ruleFilesIn(m.ruleFiles))
	for chain := range m.sourceRanges {
		rules[chain] = []string{mainLayout.versionedComment(rangesComment)}
	}
	return rules, nil
}

func (m *memoryTable) elements(of setInfo) ([]setElement, error) {
	if !m.exists {
		return nil, fs.ErrNotExist
	}
	return slices.DeleteFunc(slices.Clone(m.tableContent.elements), func(e setElement) bool { return e.setName != of.name }), nil
}

func (m *memoryTable) contains(string, []byte) (bool, error) { return false, nil }

func (m *memoryTable) applyDiff(_ *tableLayout, d tableDiff, how commitMode) error {
	next := memoryTable{exists: d.recreateTable, tableContent: tableContent{sourceRanges: map[string]sourceRanges{}}}
	if !d.recreateTable && !d.deleteTable {
		if !m.exists {
			return fs.ErrNotExist
		}
		next = memoryTable{true, tableContent{slices.Clone(m.tableContent.elements), maps.Clone(m.sourceRanges), m.ruleFiles}}
	}
	next.ruleFiles = withoutNames(slices.Concat(next.ruleFiles, d.addedRuleFiles), d.removedRuleFiles)
	maps.Copy(next.sourceRanges, d.addedRanges)
	all := slices.DeleteFunc(next.tableContent.elements, func(e setElement) bool { return slices.Contains(d.setsToFlush, e.setName) })
	find := func(e setElement) int {
		return slices.IndexFunc(all, func(other setElement) bool { other.value = e.value; return other == e })
	}
	for _, e := range d.deletedElements {
		i := find(e)
		if i < 0 {
			return fs.ErrNotExist
		}
		all = slices.Delete(all, i, i+1)
	}
	for _, e := range d.addedElements {
		if find(e) >= 0 {
			return fs.ErrExist
		}
		all = append(all, e)
	}
	for chain := range d.removedRanges {
		delete(next.sourceRanges, chain)
	}
	next.tableContent.elements = all
	if how == commit {
		*m = next
	}
	return nil
}

// lines returns the sorted parts, source ranges and elements.
func (m *memoryTable) lines() (lines []string) {
	for _, name := range m.ruleFiles {
		lines = append(lines, "part "+name)
	}
	for chain, c := range m.sourceRanges {
		lines = append(lines, fmt.Sprint("chain ", chain, " ", c.networks))
	}
	for _, e := range m.tableContent.elements {
		line := fmt.Sprintln(e.setName, e.addr, e.backend, e.network, e.proto, e.port, ":", e.value)
		if e.setName == uplinks || e.setName == podLinks {
			line = e.setName + " " + nfnetlink.String(e.addr.AsSlice())
		}
		lines = append(lines, unset.Replace(line))
	}
	slices.Sort(lines)
	return lines
}

// unset removes the fields that an element does not have.
var unset = strings.NewReplacer(" invalid IP", "", " invalid Prefix", "", " 0 0", "", " : \n", "", "\n", "")

// countingTable counts the transactions, and how often the table was read.
type countingTable struct {
	tableIO
	transactions, reads int
}

func (c *countingTable) ruleComments() (map[string][]string, error) {
	c.reads++
	return c.tableIO.ruleComments()
}

func (c *countingTable) applyDiff(l *tableLayout, d tableDiff, how commitMode) error {
	c.transactions++
	return c.tableIO.applyDiff(l, d, how)
}

func newFake() (*Table, *countingTable, *memoryTable) {
	fake := &memoryTable{}
	count := &countingTable{tableIO: fake}
	forget := func(func(flow) bool) error { return nil }
	return &Table{&table{name: DefaultTable, layout: mainLayout, io: count,
		changeDetector: changeDetector{reader: &fakeFingerprints{}}, deleteFlows: forget}}, count, fake
}
