package iprange

// interval is a range of addresses that includes both ends.
type interval struct{ first, last uint128 }

// intervals is an ordered set of disjoint intervals. Insertion, removal and search take expected
// O(log n) time. The data structure is a treap (Seidel and Aragon 1996) with all nodes in one
// slice, so changes do not allocate memory once the slice has grown. Node 0 means "no node".
type intervals struct {
	nodes     []node
	root      int32
	freeNodes int32 // list of removed nodes, linked by left
	seed      uint64
}

type node struct {
	interval
	priority    uint32
	left, right int32
}

func newIntervals() intervals { return intervals{nodes: make([]node, 1), seed: 1} }

// lowest returns the interval with the lowest addresses, or nil. The caller may shrink the
// interval in place.
func (t *intervals) lowest() *interval {
	if t.root == 0 {
		return nil
	}
	n := t.root
	for t.nodes[n].left != 0 {
		n = t.nodes[n].left
	}
	return &t.nodes[n].interval
}

// around returns the last interval that begins at or before w, and the first interval that begins
// after w. Either may be nil.
func (t *intervals) around(w uint128) (before, after *interval) {
	for n := t.root; n != 0; {
		if at := &t.nodes[n]; at.first.compare(w) <= 0 {
			before, n = &at.interval, at.right
		} else {
			after, n = &at.interval, at.left
		}
	}
	return before, after
}

// insert adds an interval. The interval must not overlap the present intervals. Earlier results of
// lowest and around become invalid.
func (t *intervals) insert(add interval) {
	n := t.freeNodes
	if n != 0 {
		t.freeNodes = t.nodes[n].left
	} else {
		n = int32(len(t.nodes))
		t.nodes = append(t.nodes, node{})
	}
	t.nodes[n] = node{interval: add, priority: t.random()}
	low, high := t.split(t.root, add.first)
	t.root = t.merge(t.merge(low, n), high)
}

// remove deletes the interval that begins at first. The interval must exist.
func (t *intervals) remove(first uint128) {
	at := &t.root
	for *at != 0 {
		n := *at
		switch order := first.compare(t.nodes[n].first); {
		case order < 0:
			at = &t.nodes[n].left
		case order > 0:
			at = &t.nodes[n].right
		default:
			*at = t.merge(t.nodes[n].left, t.nodes[n].right)
			t.nodes[n] = node{left: t.freeNodes}
			t.freeNodes = n
			return
		}
	}
}

// split divides a tree into the intervals that begin before w and the rest.
func (t *intervals) split(n int32, w uint128) (low, high int32) {
	if n == 0 {
		return 0, 0
	}
	if t.nodes[n].first.compare(w) < 0 {
		t.nodes[n].right, high = t.split(t.nodes[n].right, w)
		return n, high
	}
	low, t.nodes[n].left = t.split(t.nodes[n].left, w)
	return low, n
}

// merge joins two trees. All intervals of low must come before the intervals of high.
func (t *intervals) merge(low, high int32) int32 {
	switch {
	case low == 0:
		return high
	case high == 0:
		return low
	case t.nodes[low].priority > t.nodes[high].priority:
		t.nodes[low].right = t.merge(t.nodes[low].right, high)
		return low
	default:
		t.nodes[high].left = t.merge(low, t.nodes[high].left)
		return high
	}
}

// random is splitmix64 (Steele, Lea and Flood 2014). Priorities must be independent of the keys,
// but need not be secret.
func (t *intervals) random() uint32 {
	t.seed += 0x9e3779b97f4a7c15
	z := t.seed
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return uint32((z ^ z>>31) >> 32)
}
