// Package load sends requests as fast as servers answer, and measures the rate. It alternates
// between several targets in short intervals. Other programs on the machine then affect all
// targets alike, so the ratios are reliable even if the absolute figures are not.
//
// The package accepts only addresses in the lab, and bounds connections and time.
package load

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// Measure is the operation that is measured.
type Measure string

// The operations. They need servers of package serve: Connect, Request and Hold a tcp server,
// Datagram a udp server, Transfer a chargen server.
const (
	// Connect opens a connection, waits for the server's line and resets the connection. A reset
	// leaves no entries in the tables of later rounds.
	Connect Measure = "connect"
	// Request sends a line and waits for a line, on existing connections.
	Request Measure = "request"
	// Datagram sends a datagram and waits for one, from existing sockets. A lost datagram ends its
	// socket.
	Datagram Measure = "datagram"
	// Transfer receives as much data as possible.
	Transfer Measure = "transfer"
	// Flow sends SYN packets to a closed port and waits for the refusals. No other program is
	// involved, so it measures mostly the kernel's work for a new connection. It needs root.
	Flow Measure = "flow"
	// Kernel works like Flow, but a round is one burst of packets, and no system call counts: see burst.go.
	Kernel Measure = "kernel"
	// Open sends bursts of datagrams from new ports, to fill the tables of connections on their way.
	Open Measure = "open"
	// Hold works like Request with a pause after each line, to keep connections open but not busy.
	// It counts broken connections as failures.
	Hold Measure = "hold"
)

// holdPause is the pause of Hold.
const holdPause = time.Second

// Limits of a load.
const (
	MaxConnections = 512
	MaxTotal       = 10 * time.Minute
	MaxSize        = 32 << 10
	// operationTimeout is how long one operation may take.
	operationTimeout = 5 * time.Second
)

// Options configures a load.
type Options struct {
	Measure     Measure
	Connections int           // at once
	For         time.Duration // each target, each round
	WarmUp      time.Duration // before For. It does not count, like the data that arrived meanwhile
	Rounds      int
	Size        int // of a line from the client, in bytes. 0 means an empty line
	// From is the source address of Kernel and Open for the first target. Each further target has the next.
	From netip.Addr
}

func (o Options) inBursts() bool { return o.Measure == Kernel || o.Measure == Open }

// Result is the result of one target in one round.
type Result struct {
	Target string `json:"target"`
	Round  int    `json:"round"`
	// Done counts successful operations, or bytes for Transfer. PerSecond is the rate.
	Done      int64   `json:"done"`
	PerSecond float64 `json:"per_second"`
	Failed    int     `json:"failed,omitempty"`
	// P50US and P99US are percentiles of the time of an operation, in microseconds. They are
	// missing for Transfer, Flow, Kernel and Open.
	P50US float64 `json:"p50_us,omitempty"`
	P99US float64 `json:"p99_us,omitempty"`
}

// Validate returns an error for invalid options or targets.
func (o Options) Validate(targets []netip.AddrPort) error {
	switch {
	case !slices.Contains([]Measure{Connect, Request, Datagram, Transfer, Flow, Kernel, Open, Hold}, o.Measure):
		return fmt.Errorf("measure %q: want connect, request, datagram, transfer, flow, kernel, open or hold",
			o.Measure)
	case o.inBursts() != o.From.IsValid():
		return fmt.Errorf("measure %s: --from is needed with kernel and open, and only with them", o.Measure)
	case o.inBursts() && (o.Rounds < 1 || o.Rounds > MaxBursts):
		return fmt.Errorf("%d rounds of measure %s: want 1 to %d", o.Rounds, o.Measure, MaxBursts)
	case o.Connections < 1 || o.Connections > MaxConnections:
		return fmt.Errorf("%d connections: want 1 to %d", o.Connections, MaxConnections)
	case o.Size < 0 || o.Size > MaxSize:
		return fmt.Errorf("a line of %d bytes: want 0 to %d", o.Size, MaxSize)
	case !o.inBursts() && !o.hasValidDuration(len(targets)):
		return fmt.Errorf("%d rounds of %s for %d targets: want more than nothing, and %s at "+
			"most in all", o.Rounds, o.For, len(targets), MaxTotal)
	}
	return inLab(targets)
}

func (o Options) hasValidDuration(targets int) bool {
	if o.For <= 0 || o.WarmUp < 0 || o.Rounds < 1 {
		return false
	}
	return (o.WarmUp+o.For)*time.Duration(o.Rounds*targets) <= MaxTotal
}

func inLab(targets []netip.AddrPort) error {
	both := topology.Families{V4: true, V6: true}
	networks := slices.Concat(both.LAN(), both.FarNet(), both.RoutedNet(), both.ClusterCIDRs(),
		both.ServiceCIDRs())
	for _, target := range targets {
		if !slices.ContainsFunc(networks,
			func(p netip.Prefix) bool { return p.Contains(target.Addr()) }) {
			return fmt.Errorf("target %s is not in the lab, whose networks are %s",
				target, topology.Join(networks))
		}
	}
	return nil
}

// Run loads the targets and writes a Result as a JSON line for each target and round. It fails if
// all operations of a target fail. Every second round uses the reverse order, so that no target
// always suffers from the same predecessor.
func Run(ctx context.Context, options Options, targets []netip.AddrPort, w io.Writer) error {
	take := turn(options.load)
	if options.inBursts() {
		burst, end, err := options.burstsFor(targets)
		if err != nil {
			return err
		}
		defer end()
		// Writing between the bursts would wake other programs.
		late := bufio.NewWriterSize(w, 1<<20)
		defer func() { _ = late.Flush() }()
		take, w = burst, late
	}
	output := json.NewEncoder(w)
	targets = slices.Clone(targets)
	for round := range options.Rounds {
		if round > 0 {
			slices.Reverse(targets)
		}
		for _, target := range targets {
			result, err := take(ctx, target)
			if err != nil {
				return fmt.Errorf("load %s: %w", target, err)
			}
			result.Round = round
			if err := output.Encode(result); err != nil {
				return fmt.Errorf("write: %w", err)
			}
		}
	}
	return nil
}

// turn loads a target in one round.
type turn func(context.Context, netip.AddrPort) (Result, error)

// worker handles one connection at a time. Its operation returns the number of operations or
// bytes.
type worker struct {
	operation func() (int64, error)
	retry     bool          // also after one that failed
	pause     time.Duration // after each
	done      int64
	took      []time.Duration
	failed    int
	last      error
}

// load loads a target for the configured time.
func (o Options) load(ctx context.Context, target netip.AddrPort) (Result, error) {
	workers := make([]*worker, o.Connections)
	for i := range workers {
		operation, end, err := o.operation(ctx, target)
		if err != nil {
			return Result{}, err
		}
		defer end()
		workers[i] = &worker{operation: operation, retry: o.Measure == Connect}
		if o.Measure == Hold {
			workers[i].pause = holdPause
		}
	}
	if o.WarmUp > 0 {
		runAll(ctx, workers, o.WarmUp)
	}
	return o.sumUp(target, runAll(ctx, workers, o.For), workers)
}

// runAll lets the workers count anew for a time, and returns how long they took.
func runAll(ctx context.Context, workers []*worker, during time.Duration) time.Duration {
	start := time.Now()
	var group sync.WaitGroup
	for _, w := range workers {
		w.done, w.took = 0, nil
		group.Go(func() { w.run(ctx, start.Add(during)) })
	}
	group.Wait()
	return time.Since(start)
}

// run tries at least one operation, even if a busy machine starts the worker too late.
func (w *worker) run(ctx context.Context, until time.Time) {
	if w.pause > 0 {
		time.Sleep(rand.N(w.pause)) // or all would send at once
	}
	for begin := time.Now(); ctx.Err() == nil; {
		done, err := w.operation()
		now := time.Now()
		if err != nil {
			w.failed++
			w.last = err
			if !w.retry {
				return
			}
		} else {
			w.done += done
			w.took = append(w.took, now.Sub(begin))
		}
		begin = now
		if w.pause > 0 {
			time.Sleep(w.pause)
			begin = time.Now()
		}
		if !begin.Before(until) {
			return
		}
	}
}

func (o Options) sumUp(
	target netip.AddrPort, elapsed time.Duration, workers []*worker,
) (Result, error) {
	out := Result{Target: target.String()}
	var took []time.Duration
	var failures []error
	for _, w := range workers {
		out.Done += w.done
		out.Failed += w.failed
		took = append(took, w.took...)
		failures = append(failures, w.last)
	}
	if out.Done == 0 {
		return out,
			errors.Join(append(failures, errors.New("nothing was done in "+elapsed.String()))...)
	}
	out.PerSecond = float64(out.Done) / elapsed.Seconds()
	if o.Measure != Transfer && o.Measure != Flow {
		slices.Sort(took)
		out.P50US, out.P99US = percentile(took, 50), percentile(took, 99)
	}
	return out, nil
}

// percentile returns the nearest-rank percentile of sorted values, in microseconds.
func percentile(sorted []time.Duration, percent int) float64 {
	return float64(sorted[max((len(sorted)*percent+99)/100, 1)-1].Nanoseconds()) / 1000
}

// operation prepares the measured operation. end releases its resources.
func (o Options) operation(
	ctx context.Context, target netip.AddrPort,
) (operation func() (int64, error), end func(), err error) {
	if o.Measure == Connect {
		return func() (int64, error) { return 1, connect(ctx, target) }, func() {}, nil
	}
	if o.Measure == Flow {
		flows, err := newFlows(protocolTCP, netip.Addr{}, target)
		if err != nil {
			return nil, nil, err
		}
		return flows.batch, flows.close, nil
	}
	conn, err := o.dial(ctx, target)
	if err != nil {
		return nil, nil, err
	}
	end = func() { _ = conn.Close() }
	if err := conn.SetDeadline(time.Now().Add(o.WarmUp + o.For + operationTimeout)); err != nil {
		return nil, end, err
	}
	if o.Measure == Transfer {
		buffer := make([]byte, 256<<10)
		return func() (int64, error) {
			n, err := conn.Read(buffer)
			return int64(n), err
		}, end, nil
	}
	if o.Measure == Datagram {
		buffer := make([]byte, 256)
		return func() (int64, error) {
			if _, err := conn.Write([]byte("\n")); err != nil {
				return 0, err
			}
			_, err := conn.Read(buffer)
			return 1, err
		}, end, nil
	}
	lines := bufio.NewReader(conn)
	if _, err := lines.ReadSlice('\n'); err != nil {
		end()
		return nil, nil, fmt.Errorf("await the server's line: %w", err)
	}
	request := append(bytes.Repeat([]byte("x"), max(o.Size-1, 0)), '\n')
	return func() (int64, error) {
		if _, err := conn.Write(request); err != nil {
			return 0, err
		}
		_, err := lines.ReadSlice('\n')
		return 1, err
	}, end, nil
}

// dial connects with the protocol of the measure.
func (o Options) dial(ctx context.Context, target netip.AddrPort) (net.Conn, error) {
	if o.Measure == Datagram {
		return (&net.Dialer{}).DialContext(ctx, "udp", target.String())
	}
	return dial(ctx, target)
}

func connect(ctx context.Context, target netip.AddrPort) error {
	conn, err := dial(ctx, target)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(operationTimeout)); err != nil {
		return err
	}
	var line [256]byte
	_, err = conn.Read(line[:])
	return err
}

// dial opens a connection that sends a reset when it is closed.
func dial(ctx context.Context, target netip.AddrPort) (*net.TCPConn, error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialTCP(ctx, "tcp", netip.AddrPort{}, target)
	if err != nil {
		return nil, err
	}
	return conn, conn.SetLinger(0)
}
