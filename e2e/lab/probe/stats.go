// Package probe sends requests to URLs at a steady pace and reports when they stop and start
// answering. The statistics are pure and use only times from the prober.
package probe

import (
	"slices"
	"time"
)

// Result is the result of one request.
type Result struct {
	URL        string
	Sent, Done time.Time
	// Answered is true if a valid answer arrived in time. By is its first word.
	Answered bool
	By       string
	// Why is the reason for a failure. Equal reasons have equal texts.
	Why string
}

// Event reports that a URL started or stopped answering. The first result of a URL is also an
// event.
type Event struct {
	// T is when the result was known. Sent is when the request was sent. Both are in nanoseconds
	// since 1970.
	T    int64  `json:"t"`
	Sent int64  `json:"sent"`
	URL  string `json:"url"`
	Up   bool   `json:"up"`
	By   string `json:"by,omitempty"`
}

// Summary summarises all requests to a URL.
type Summary struct {
	URL      string `json:"summary"`
	Sent     int    `json:"sent"`
	Answered int    `json:"answered"`
	Failed   int    `json:"failed"`
	// Skipped counts requests that were not sent because too many others were in flight.
	Skipped int `json:"skipped,omitempty"`
	// By counts answers by name.
	By map[string]int `json:"by"`
	// Why counts failures by reason.
	Why map[string]int `json:"why,omitempty"`
	// FirstAnswerMS is the time from the start of the probe to the first answer, or -1 without an
	// answer.
	FirstAnswerMS float64 `json:"first_answer_ms"`
	// LongestGapMS is the longest time between the sending of two consecutive answered requests,
	// or from the last answered request to the last request. Without failures it is the interval
	// of the probe. The time before the first answered request does not count.
	LongestGapMS float64 `json:"longest_gap_ms"`
	// FirstFailed is when the first failed request was sent, in the format of program logs. It is
	// empty without failures.
	FirstFailed string `json:"first_failed,omitempty"`
	// FailedForMS is the time from the first failed request to the last one. It can exceed the
	// longest gap if some requests in between were answered, for example by the remaining
	// backends. It is 0 for fewer than two failures.
	FailedForMS float64 `json:"failed_for_ms"`
	// LongestPauseMS is the longest time between the sending of two consecutive requests. If it is
	// much longer than the interval, the machine delayed the prober, and gaps are not only the
	// server's fault.
	LongestPauseMS float64 `json:"longest_pause_ms"`
	// P50MS and P99MS are percentiles of the time from request to answer.
	P50MS float64 `json:"p50_ms"`
	P99MS float64 `json:"p99_ms"`
	// Slices divide the time of the probe, if Options.Slice asks for them.
	Slices []Slice `json:"slices,omitempty"`
}

// Slice counts the requests that were sent during a short time.
type Slice struct {
	Answered int `json:"answered"`
	Failed   int `json:"failed"`
}

// Tracker collects the results of one URL in any order.
type Tracker struct {
	url     string
	start   time.Time
	seen    bool
	up      bool
	latest  time.Time
	skipped int
	results []Result
}

// NewTracker returns a tracker for a probe that starts at start.
func NewTracker(url string, start time.Time) *Tracker { return &Tracker{url: url, start: start} }

// Add adds a result. The event is valid if the state of the URL changed. Results of requests that
// were sent before the latest known one do not change the state.
func (t *Tracker) Add(r Result) (Event, bool) {
	t.results = append(t.results, r)
	if t.seen && r.Sent.Before(t.latest) {
		return Event{}, false
	}
	t.latest = r.Sent
	if t.seen && t.up == r.Answered {
		return Event{}, false
	}
	t.seen, t.up = true, r.Answered
	return Event{
		T: r.Done.UnixNano(), Sent: r.Sent.UnixNano(), URL: t.url, Up: r.Answered, By: r.By,
	}, true
}

// Skip counts a request that was not sent.
func (t *Tracker) Skip() { t.skipped++ }

// Summary returns the summary of all results.
func (t *Tracker) Summary() Summary {
	s := Summary{
		URL: t.url, Sent: len(t.results), Skipped: t.skipped, By: map[string]int{},
		FirstAnswerMS: -1,
	}
	results := slices.Clone(t.results)
	slices.SortFunc(results, func(a, b Result) int { return a.Sent.Compare(b.Sent) })
	var latencies []time.Duration
	var previous, failed time.Time
	for i, r := range results {
		if r.Answered {
			s.Answered++
			s.By[r.By]++
			latencies = append(latencies, r.Done.Sub(r.Sent))
			if first := ms(r.Done.Sub(t.start)); s.FirstAnswerMS < 0 || first < s.FirstAnswerMS {
				s.FirstAnswerMS = first
			}
		} else {
			s.Failed++
			if failed.IsZero() {
				failed, s.FirstFailed = r.Sent, r.Sent.Format("15:04:05.000")
			}
			s.FailedForMS = ms(r.Sent.Sub(failed))
			s.count(r.Why)
		}
		if i > 0 {
			s.LongestPauseMS = max(s.LongestPauseMS, ms(r.Sent.Sub(results[i-1].Sent)))
		}
		if (r.Answered || i == len(results)-1) && !previous.IsZero() {
			s.LongestGapMS = max(s.LongestGapMS, ms(r.Sent.Sub(previous)))
		}
		if r.Answered {
			previous = r.Sent
		}
	}
	slices.Sort(latencies)
	s.P50MS, s.P99MS = ms(percentile(latencies, 50)), ms(percentile(latencies, 99))
	return s
}

// Slices counts the results by the time of sending. With a length of 0 it returns nothing.
func (t *Tracker) Slices(length time.Duration) (all []Slice) {
	if length <= 0 {
		return nil
	}
	for _, r := range t.results {
		i := int(r.Sent.Sub(t.start) / length)
		for len(all) <= i {
			all = append(all, Slice{})
		}
		if r.Answered {
			all[i].Answered++
		} else {
			all[i].Failed++
		}
	}
	return all
}

func (s *Summary) count(why string) {
	if why == "" {
		return
	}
	if s.Why == nil {
		s.Why = map[string]int{}
	}
	s.Why[why]++
}

// percentile returns the nearest-rank percentile of sorted values.
func percentile(sorted []time.Duration, percent int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[max((len(sorted)*percent+99)/100, 1)-1]
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
