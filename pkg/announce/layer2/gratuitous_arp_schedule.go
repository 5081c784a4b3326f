package layer2

import (
	"container/heap"
	"hash/fnv"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// entry is a binding with the time of its next announcement.
type entry struct {
	binding model.Binding
	nextAt  time.Time
	sent    int // announcements sent since the current burst began
	total   int // announcements sent in total
	index   int // position in the heap

	announced, defended time.Time // when the address was last announced, and last defended
	defence             bool      // the next announcement defends the address
}

// schedule decides which binding is announced next. It is a heap ordered by time, so thousands of
// VIPs need only one timer.
type schedule struct {
	entries map[model.Binding]*entry
	queue   queue
}

// dueFirst is the due time of a binding's first announcement. It sorts before all other times, so that a new VIP does
// not wait behind hundreds of overdue repetitions.
var dueFirst = time.Unix(0, 0)

func newSchedule() schedule { return schedule{entries: map[model.Binding]*entry{}} }

// set replaces the scheduled bindings. New bindings are due at once. It returns the bindings that
// were removed and added.
func (s *schedule) set(bindings []model.Binding) (removed, added []model.Binding) {
	wanted := model.SetOf(bindings)
	for b, e := range s.entries {
		if !wanted[b] {
			heap.Remove(&s.queue, e.index)
			delete(s.entries, b)
			removed = append(removed, b)
		}
	}
	for _, b := range bindings {
		if s.entries[b] == nil {
			e := &entry{binding: b, nextAt: dueFirst}
			s.entries[b] = e
			heap.Push(&s.queue, e)
			added = append(added, b)
		}
	}
	return removed, added
}

// due returns the first binding whose announcement is due.
func (s *schedule) due(now time.Time) (model.Binding, bool) {
	if len(s.queue) == 0 || s.queue[0].nextAt.After(now) {
		return model.Binding{}, false
	}
	return s.queue[0].binding, true
}

// next returns the time of the next announcement, or the zero time if nothing is scheduled.
func (s *schedule) next() time.Time {
	if len(s.queue) == 0 {
		return time.Time{}
	}
	return s.queue[0].nextAt
}

// defend makes a binding due now, unless it was defended less than defendInterval ago.
func (s *schedule) defend(b model.Binding, now time.Time) bool {
	e := s.entries[b]
	if e == nil || now.Sub(e.defended) < defendInterval {
		return false
	}
	e.nextAt = now
	e.defended = now
	e.defence = true
	heap.Fix(&s.queue, e.index)
	return true
}

// repeat restarts the burst of a binding. If the binding was announced within the last BurstInterval, that announcement
// counts as the first of the new burst. A neighbour that has learned another MAC address since then would ignore an
// immediate repetition, and two competing holders must not flood the LAN.
func (s *schedule) repeat(b model.Binding, now time.Time) bool {
	e := s.entries[b]
	if e == nil {
		return false
	}
	if now.Sub(e.announced) < BurstInterval {
		e.nextAt = e.announced.Add(BurstInterval)
		e.sent = 1
	} else {
		e.nextAt = now
		e.sent = 0
	}
	heap.Fix(&s.queue, e.index)
	return true
}

// formOf returns whether a binding's next gratuitous ARP is a request, a reply, or both. Some hosts accept only one of
// the two, so a refresh sends both. A burst alternates instead, which halves its packets: in a failover all VIPs have
// their bursts at once, and switches limit the ARP rate of a port.
func (s *schedule) formOf(b model.Binding) form {
	switch e := s.entries[b]; {
	case e.sent >= burstCount:
		return requestAndReply
	case e.total%2 == 0:
		return requestOnly
	}
	return replyOnly
}

// markSent schedules the next announcement of a binding. It reports whether to probe for other
// users of the address now: after the last announcement of a burst and after every refresh. A
// defence is not followed by a probe, because the probe would provoke the other host again.
func (s *schedule) markSent(b model.Binding, now time.Time) (probe bool) {
	e := s.entries[b]
	wasDefence := e.defence
	e.defence = false
	e.sent++
	e.total++
	e.announced = now
	switch {
	case e.sent < burstCount:
		e.nextAt = now.Add(BurstInterval)
	case e.sent == burstCount:
		e.nextAt = wholeSecond(now.Add(firstRefresh(b.Addr)))
	default:
		e.nextAt = wholeSecond(now.Add(refreshInterval))
	}
	heap.Fix(&s.queue, e.index)
	return e.sent >= burstCount && !wasDefence
}

// wholeSecond rounds a time down to a second, and keeps its monotonic clock reading. This groups refreshes into
// batches, which is cheaper because each batch has to read the state of the interfaces.
func wholeSecond(t time.Time) time.Time { return t.Add(-time.Duration(t.Nanosecond())) }

// retryLater reschedules a binding that could not be announced. A new burst begins once an
// announcement succeeds.
func (s *schedule) retryLater(b model.Binding, now time.Time) {
	e := s.entries[b]
	e.nextAt = now.Add(BurstInterval)
	e.sent = 0
	heap.Fix(&s.queue, e.index)
}

// firstRefresh returns a time between half the refresh interval and the whole, derived from the
// address. VIPs that were bound together, for example at a takeover, are then refreshed at
// different times.
func firstRefresh(addr netip.Addr) time.Duration {
	h := fnv.New32a()
	h.Write(addr.AsSlice())
	return refreshInterval/2 + time.Duration(h.Sum32()%1000)*(refreshInterval/2)/1000
}

// restart begins new bursts for all bindings of an interface, because its MAC address changed or
// the link was down.
func (s *schedule) restart(name string, now time.Time) {
	for b, e := range s.entries {
		if b.Interface == name {
			e.nextAt = now
			e.sent = 0
			heap.Fix(&s.queue, e.index)
		}
	}
}

// queue is a heap of entries ordered by time, then by address.
type queue []*entry

func (q queue) Len() int { return len(q) }

func (q queue) Less(i, j int) bool {
	if order := q[i].nextAt.Compare(q[j].nextAt); order != 0 {
		return order < 0
	}
	return q[i].binding.Addr.Less(q[j].binding.Addr)
}

func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index = i
	q[j].index = j
}

func (q *queue) Push(x any) {
	e := x.(*entry)
	e.index = len(*q)
	*q = append(*q, e)
}

func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return e
}
