package layer2

import (
	"container/heap"
	"hash/fnv"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// scheduleEntry is a binding with the time of its next announcement.
type scheduleEntry struct {
	binding     model.Binding
	nextAt      time.Time
	sentInBurst int // announcements sent since the current burst began
	sentTotal   int // announcements sent in total
	heapIndex   int // position in the heap

	announcedAt, defendedAt time.Time // when the address was last announced, and last defended
	nextIsDefense           bool      // the next announcement defends the address
}

// announceSchedule decides which binding is announced next. It is a heap ordered by time, so thousands of
// VIPs need only one timer.
type announceSchedule struct {
	entries map[model.Binding]*scheduleEntry
	queue   scheduleHeap
}

// dueFirst is the due time of a binding's first announcement. It sorts before all other times, so that a new VIP does
// not wait behind hundreds of overdue repetitions.
var dueFirst = time.Unix(0, 0)

func newAnnounceSchedule() announceSchedule {
	return announceSchedule{entries: map[model.Binding]*scheduleEntry{}}
}

// setBindings replaces the scheduled bindings. New bindings are due at once. It returns the bindings that
// were removed and added.
func (s *announceSchedule) setBindings(bindings []model.Binding) (removed, added []model.Binding) {
	wanted := model.SetOf(bindings)
	for b, e := range s.entries {
		if !wanted[b] {
			heap.Remove(&s.queue, e.heapIndex)
			delete(s.entries, b)
			removed = append(removed, b)
		}
	}
	for _, b := range bindings {
		if s.entries[b] == nil {
			e := &scheduleEntry{binding: b, nextAt: dueFirst}
			s.entries[b] = e
			heap.Push(&s.queue, e)
			added = append(added, b)
		}
	}
	return removed, added
}

// firstDue returns the first binding whose announcement is due.
func (s *announceSchedule) firstDue(now time.Time) (model.Binding, bool) {
	if len(s.queue) == 0 || s.queue[0].nextAt.After(now) {
		return model.Binding{}, false
	}
	return s.queue[0].binding, true
}

// nextDueTime returns the time of the next announcement, or the zero time if nothing is scheduled.
func (s *announceSchedule) nextDueTime() time.Time {
	if len(s.queue) == 0 {
		return time.Time{}
	}
	return s.queue[0].nextAt
}

// scheduleDefense makes a binding due now, unless it was defended less than defendInterval ago.
func (s *announceSchedule) scheduleDefense(b model.Binding, now time.Time) bool {
	e := s.entries[b]
	if e == nil || now.Sub(e.defendedAt) < defendInterval {
		return false
	}
	e.nextAt = now
	e.defendedAt = now
	e.nextIsDefense = true
	heap.Fix(&s.queue, e.heapIndex)
	return true
}

// restartBurst restarts the burst of a binding. If the binding was announced within the last BurstInterval, that announcement
// counts as the first of the new burst. A neighbour that has learned another MAC address since then would ignore an
// immediate repetition, and two competing holders must not flood the LAN.
func (s *announceSchedule) restartBurst(b model.Binding, now time.Time) bool {
	e := s.entries[b]
	if e == nil {
		return false
	}
	if now.Sub(e.announcedAt) < BurstInterval {
		e.nextAt = e.announcedAt.Add(BurstInterval)
		e.sentInBurst = 1
	} else {
		e.nextAt = now
		e.sentInBurst = 0
	}
	heap.Fix(&s.queue, e.heapIndex)
	return true
}

// nextARPForm returns whether a binding's next gratuitous ARP is a request, a reply, or both. Some hosts accept only one of
// the two, so a refresh sends both. A burst alternates instead, which halves its packets: in a failover all VIPs have
// their bursts at once, and switches limit the ARP rate of a port.
func (s *announceSchedule) nextARPForm(b model.Binding) arpForm {
	switch e := s.entries[b]; {
	case e.sentInBurst >= burstCount:
		return requestAndReply
	case e.sentTotal%2 == 0:
		return requestOnly
	}
	return replyOnly
}

// markSent schedules the next announcement of a binding. It reports whether to probe for other
// users of the address now: after the last announcement of a burst and after every refresh. A
// defence is not followed by a probe, because the probe would provoke the other host again.
func (s *announceSchedule) markSent(b model.Binding, now time.Time) (probe bool) {
	e := s.entries[b]
	wasDefence := e.nextIsDefense
	e.nextIsDefense = false
	e.sentInBurst++
	e.sentTotal++
	e.announcedAt = now
	switch {
	case e.sentInBurst < burstCount:
		e.nextAt = now.Add(BurstInterval)
	case e.sentInBurst == burstCount:
		e.nextAt = truncateToSecond(now.Add(firstRefreshDelay(b.Addr)))
	default:
		e.nextAt = truncateToSecond(now.Add(refreshInterval))
	}
	heap.Fix(&s.queue, e.heapIndex)
	return e.sentInBurst >= burstCount && !wasDefence
}

// truncateToSecond rounds a time down to a second, and keeps its monotonic clock reading. This groups refreshes into
// batches, which is cheaper because each batch has to read the state of the interfaces.
func truncateToSecond(t time.Time) time.Time { return t.Add(-time.Duration(t.Nanosecond())) }

// isRefresh reports whether the next announcement of a binding is only a refresh.
func (s *announceSchedule) isRefresh(b model.Binding) bool {
	e := s.entries[b]
	return e.sentInBurst >= burstCount && !e.nextIsDefense
}

// postpone delays the next announcement of a binding.
func (s *announceSchedule) postpone(b model.Binding, until time.Time) {
	e := s.entries[b]
	e.nextAt = until
	heap.Fix(&s.queue, e.heapIndex)
}

// retryLater reschedules a binding that could not be announced. A new burst begins once an
// announcement succeeds.
func (s *announceSchedule) retryLater(b model.Binding, now time.Time) {
	e := s.entries[b]
	e.nextAt = now.Add(BurstInterval)
	e.sentInBurst = 0
	heap.Fix(&s.queue, e.heapIndex)
}

// firstRefreshDelay returns a time between half the refresh interval and the whole, derived from the
// address. VIPs that were bound together, for example at a takeover, are then refreshed at
// different times.
func firstRefreshDelay(addr netip.Addr) time.Duration {
	h := fnv.New32a()
	h.Write(addr.AsSlice())
	return refreshInterval/2 + time.Duration(h.Sum32()%1000)*(refreshInterval/2)/1000
}

// restartInterface begins new bursts for all bindings of an interface, because its MAC address changed or
// the link was down.
func (s *announceSchedule) restartInterface(name string, now time.Time) {
	for b, e := range s.entries {
		if b.Interface == name {
			e.nextAt = now
			e.sentInBurst = 0
			heap.Fix(&s.queue, e.heapIndex)
		}
	}
}

// scheduleHeap is a heap of entries ordered by time, then by address.
type scheduleHeap []*scheduleEntry

func (q scheduleHeap) Len() int { return len(q) }

func (q scheduleHeap) Less(i, j int) bool {
	if order := q[i].nextAt.Compare(q[j].nextAt); order != 0 {
		return order < 0
	}
	return q[i].binding.Addr.Less(q[j].binding.Addr)
}

func (q scheduleHeap) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].heapIndex = i
	q[j].heapIndex = j
}

func (q *scheduleHeap) Push(x any) {
	e := x.(*scheduleEntry)
	e.heapIndex = len(*q)
	*q = append(*q, e)
}

func (q *scheduleHeap) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return e
}
