// Package scan is a port scanner. It opens and closes a full connection to every port of an
// address.
package scan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Range is a range of ports that includes both ends.
type Range struct{ First, Last uint16 }

// ParseRanges parses text like "22,80,30000-32767".
func ParseRanges(text string) ([]Range, error) {
	var ranges []Range
	for part := range strings.SplitSeq(text, ",") {
		first, last, found := strings.Cut(part, "-")
		if !found {
			last = first
		}
		from, err := strconv.ParseUint(first, 10, 16)
		to, lastErr := strconv.ParseUint(last, 10, 16)
		err = errors.Join(err, lastErr)
		if err != nil || from == 0 || to < from {
			return nil, fmt.Errorf("ports %q: want numbers from 1 to 65535 such as "+
				"22,80,30000-32767", part)
		}
		ranges = append(ranges, Range{First: uint16(from), Last: uint16(to)})
	}
	return ranges, nil
}

// Options configures a scan.
type Options struct {
	Protocol string // tcp or udp
	Ports    []Range
	// Timeout applies to each port. A timeout below 1 s is best, because TCP repeats a SYN after 1
	// s. Timeout and AtOnce determine how long a scan of silent ports takes.
	Timeout time.Duration
	AtOnce  int
}

// Result is the result of a scan.
type Result struct {
	Address string `json:"address"`
	// Open ports accepted a connection or answered a datagram.
	Open []uint16 `json:"open"`
	// Refused counts ports without a listener, Silent counts ports without any answer, and Failed
	// counts ports that could not be tested.
	Refused int    `json:"refused"`
	Silent  int    `json:"silent"`
	Failed  int    `json:"failed"`
	Error   string `json:"error,omitempty"` // the first reason
}

// Run scans an address.
func Run(ctx context.Context, addr netip.Addr, options Options) (Result, error) {
	if options.Protocol != "tcp" && options.Protocol != "udp" {
		return Result{}, fmt.Errorf("protocol %q: want tcp or udp", options.Protocol)
	}
	if options.Timeout <= 0 || options.AtOnce <= 0 {
		return Result{}, fmt.Errorf("timeout %s, %d at once: both must be more than nothing",
			options.Timeout, options.AtOnce)
	}
	result := Result{Address: addr.String(), Open: []uint16{}}
	var mu sync.Mutex
	var asking sync.WaitGroup
	slots := make(chan struct{}, options.AtOnce)
	for _, ports := range options.Ports {
		for port := int(ports.First); port <= int(ports.Last) && ctx.Err() == nil; port++ {
			slots <- struct{}{}
			asking.Go(func() {
				defer func() { <-slots }()
				err := ask(ctx, options, netip.AddrPortFrom(addr, uint16(port)))
				mu.Lock()
				defer mu.Unlock()
				result.add(uint16(port), err)
			})
		}
	}
	asking.Wait()
	slices.Sort(result.Open)
	return result, ctx.Err()
}

func (r *Result) add(port uint16, err error) {
	var timeout net.Error
	switch {
	case err == nil:
		r.Open = append(r.Open, port)
	case errors.Is(err, syscall.ECONNREFUSED):
		r.Refused++
	case errors.As(err, &timeout) && timeout.Timeout():
		r.Silent++
	default:
		r.Failed++
		if r.Error == "" {
			r.Error = err.Error()
		}
	}
}

func ask(ctx context.Context, options Options, to netip.AddrPort) error {
	conn, err := (&net.Dialer{Timeout: options.Timeout}).DialContext(ctx, options.Protocol,
		to.String())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if options.Protocol == "tcp" {
		return nil
	}
	if err := conn.SetDeadline(time.Now().Add(options.Timeout)); err != nil {
		return err
	}
	if _, err := conn.Write([]byte("\n")); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}
