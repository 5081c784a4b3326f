// Package talk keeps a connection to a server of package serve and sends lines on it. The caller
// may choose the local port, so that later packets belong to the same flow for a load balancer.
package talk

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/e2e/lab/serve"
)

const (
	// answerTimeout is how long to wait for a connection or an answer.
	answerTimeout = time.Minute
	// resendInterval is the time after which an unanswered datagram is sent again, as UDP clients
	// do.
	resendInterval = time.Second
)

// Target is the address of a server and its protocol.
type Target struct {
	protocol string
	to       netip.AddrPort
}

// ParseTarget parses PROTOCOL://ADDRESS:PORT with the protocol tcp, udp or sctp.
func ParseTarget(text string) (Target, error) {
	u, err := url.Parse(text)
	if err != nil {
		return Target{}, fmt.Errorf("URL %q: %w", text, err)
	}
	to, err := netip.ParseAddrPort(u.Host)
	if u.Scheme != "tcp" && u.Scheme != "udp" && u.Scheme != "sctp" || err != nil {
		return Target{}, fmt.Errorf("URL %q: want tcp, udp or sctp://ADDRESS:PORT", text)
	}
	return Target{protocol: u.Scheme, to: to}, nil
}

// conn is the common interface of connections of all protocols.
type conn interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}

// dial connects from a local port. With 0 the kernel chooses the port.
func (t Target) dial(ctx context.Context, from uint16) (conn, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if t.protocol == "sctp" {
		return serve.DialSCTP(ctx, from, t.to)
	}
	local := ":" + strconv.Itoa(int(from))
	dialer := net.Dialer{}
	var err error
	if t.protocol == "udp" {
		dialer.LocalAddr, err = net.ResolveUDPAddr("udp", local)
	} else {
		dialer.Control = sharePort
		dialer.LocalAddr, err = net.ResolveTCPAddr("tcp", local)
	}
	if err != nil {
		return nil, err
	}
	return dialer.DialContext(ctx, t.protocol, t.to.String())
}

// sharePort lets connections to different targets have the same source port.
func sharePort(_, _ string, raw syscall.RawConn) (err error) {
	failed := raw.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	})
	if failed != nil {
		return failed
	}
	return err
}

// Run writes the server's first line, and the answer to each line of in, until in ends. UDP has no
// connections, so Run first sends an empty line.
func Run(ctx context.Context, target Target, from uint16, in io.Reader, out io.Writer) error {
	conn, err := target.dial(ctx, from)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	answers := bufio.NewReader(conn)
	ask := func(line []byte) error {
		answer, err := target.exchange(conn, answers, line)
		if err == nil {
			_, err = io.WriteString(out, answer)
		}
		return err
	}
	var first []byte
	if target.protocol == "udp" {
		first = []byte("\n")
	}
	if err := ask(first); err != nil {
		return err
	}
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		if err := ask(append(lines.Bytes(), '\n')); err != nil {
			return err
		}
	}
	return lines.Err()
}

// exchange sends a line, if there is one, and waits for an answer.
func (t Target) exchange(conn conn, answers *bufio.Reader, line []byte) (string, error) {
	for deadline := time.Now().Add(answerTimeout); ; {
		until := deadline
		if next := time.Now().Add(resendInterval); t.protocol == "udp" && next.Before(deadline) {
			until = next
		}
		if err := conn.SetDeadline(until); err != nil {
			return "", err
		}
		if len(line) > 0 {
			if _, err := conn.Write(line); err != nil {
				return "", err
			}
		}
		answer, err := answers.ReadString('\n')
		if !errors.Is(err, os.ErrDeadlineExceeded) || until.Equal(deadline) {
			return answer, err
		}
	}
}
