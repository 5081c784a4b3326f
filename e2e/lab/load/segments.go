package load

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Traffic is what Segments sends in each round, in one system call.
type Traffic string

// The kinds of traffic.
const (
	ToServer   Traffic = "to-server"   // small segments, and their acknowledgements
	FromServer Traffic = "from-server" // the same in the other direction
	Download   Traffic = "download"    // segments of full size from the server
	SYNs       Traffic = "syn"         // first packets of new connections, only for a share
)

const (
	segmentsAtOnce, segmentSize = 32, 100
	downloadSize                = 256 << 10
	// warmUpRounds open the congestion window.
	warmUpRounds = 20
)

// Segments measures the kernel's time for packets of established TCP connections. It holds both ends of each
// connection, so no other program runs while the packets pass all hosts: see burst.go.
type Segments struct {
	Traffic Traffic
	Rounds  int
	// Client is the file of the client's network namespace.
	Client string
	// Share has two DSCP values, or none. The caller lets one host drop the first on arrival, and the next host
	// the second. The result is then the difference: the time of the first host alone.
	Share []int
}

// Path is an address for the client, and the network namespace of the server behind it. The port must be free there.
type Path struct {
	Target netip.AddrPort
	Server string
}

// Validate returns an error for invalid options or targets.
func (s Segments) Validate(paths []Path) error {
	switch {
	case !slices.Contains([]Traffic{ToServer, FromServer, Download, SYNs}, s.Traffic):
		return fmt.Errorf("traffic %q: want to-server, from-server, download or syn", s.Traffic)
	case len(s.Share) != 0 && len(s.Share) != 2:
		return fmt.Errorf("share %v: want two DSCP values", s.Share)
	case s.Traffic == SYNs && len(s.Share) == 0, s.Traffic == Download && len(s.Share) > 0:
		return errors.New("traffic syn needs --share, and download has none")
	case s.Rounds < 1 || s.Rounds > MaxBursts:
		return fmt.Errorf("%d rounds: want 1 to %d", s.Rounds, MaxBursts)
	}
	var targets []netip.AddrPort
	for _, path := range paths {
		targets = append(targets, path.Target)
	}
	return inLab(targets)
}

// Run writes a Result as a JSON line for each path and round. P50US is the time of a packet, or of a download.
func (s Segments) Run(paths []Path, w io.Writer) error {
	var all []*connection
	for _, path := range paths {
		c, err := establish(s.Client, path)
		defer c.close()
		if err != nil {
			return fmt.Errorf("connect to %s: %w", path.Target, err)
		}
		all = append(all, c)
	}
	late := bufio.NewWriterSize(w, 1<<20) // writing between the rounds would wake other programs
	output := json.NewEncoder(late)
	for round := -warmUpRounds; round < s.Rounds; round++ {
		slices.Reverse(all)
		for _, c := range all {
			result, err := s.turn(c)
			result.Target, result.Round = c.path.Target.String(), round
			if err == nil && round >= 0 {
				err = output.Encode(result)
			}
			if err != nil {
				return fmt.Errorf("%s through %s: %w", s.Traffic, c.path.Target, err)
			}
		}
	}
	return late.Flush()
}

func (s Segments) turn(c *connection) (Result, error) {
	sender, receiver := c.client, c.server
	if s.Traffic == FromServer || s.Traffic == Download {
		sender, receiver = receiver, sender
	}
	if len(s.Share) > 0 {
		return s.share(sender)
	}
	count, size := segmentsAtOnce, segmentSize
	if s.Traffic == Download {
		count, size = 1, downloadSize
	}
	sent, took, err := transfer(sender.fd, unix.SYS_SENDMMSG, slices.Repeat([][]byte{c.buffer[:size]}, count), unix.MSG_EOR)
	if err != nil {
		return Result{}, fmt.Errorf("send: %w", err)
	}
	result := Result{Done: int64(sent), PerSecond: float64(sent) / took.Seconds(), P50US: microseconds(took, sent)}
	// The time counts only if all data had arrived when the call ended.
	if arrived, err := unix.IoctlGetInt(receiver.fd, unix.SIOCINQ); err != nil || arrived != count*size {
		result.Failed = 1
	}
	return result, receiver.receive(c.buffer[:sent*size])
}

// share sends the same packets with both DSCP values. No host answers them.
func (s Segments) share(sender *end) (Result, error) {
	var took [2]time.Duration
	for i, dscp := range s.Share {
		packets, err := sender.imitate(s.Traffic, dscp)
		if err == nil {
			_, took[i], err = transfer(sender.raw.fd, unix.SYS_SENDMMSG, packets, 0)
		}
		if err != nil {
			return Result{}, fmt.Errorf("send with DSCP %d: %w", dscp, err)
		}
	}
	return Result{Done: segmentsAtOnce, P50US: microseconds(took[1]-took[0], segmentsAtOnce)}, nil
}

func microseconds(took time.Duration, count int) float64 {
	return float64(took.Nanoseconds()) / 1000 / float64(count)
}
