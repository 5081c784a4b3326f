package tests

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// connection is an established connection from a host to a server of the lab. The server answers
// each line with its name.
type connection struct {
	t       *testing.T
	writer  *io.PipeWriter
	replies *bufio.Scanner
	close   func() // closes the connection; the end of the test does so, too
}

// openConnection connects from a host by TCP, and returns the name of the server.
func openConnection(
	t *testing.T, s *scenario.Scenario, host string, addr netip.Addr, port int,
) (*connection, string) {
	t.Helper()
	return openConnectionFrom(t, s, host, "tcp", 0, netip.AddrPortFrom(addr, uint16(port)))
}

// openConnectionFrom connects by a protocol from a port of a host, and returns the name of the
// server. Port 0 means any port.
func openConnectionFrom(
	t *testing.T, s *scenario.Scenario, host, protocol string, from uint16, to netip.AddrPort,
) (c *connection, server string) {
	t.Helper()
	must(t, scenario.Until(withTimeout(t.Context(), t), func() (err error) {
		c, server, err = tryConnection(t, s, host, protocol, from, to)
		if err != nil && !strings.Contains(err.Error(), "address already in use") {
			t.Fatal(err)
		}
		return err // the kernel keeps the port of an SCTP association that got no answer
	}))
	return c, server
}

func tryConnection(
	t *testing.T, s *scenario.Scenario, host, protocol string, from uint16, to netip.AddrPort,
) (*connection, string, error) {
	t.Helper()
	stdin, write := io.Pipe()
	answers, stdout := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		var errs strings.Builder
		err := s.Exec(context.Background(), host, cluster.Stdio{
			In: stdin, Out: stdout, Err: &errs,
		},
			"lab", "talk", "--from", strconv.Itoa(int(from)), fmt.Sprintf("%s://%s", protocol, to))
		ended := fmt.Errorf("the connection to %s ended: %w: %s", to,
			cmp.Or(err, io.ErrUnexpectedEOF), errs.String())
		stdin.CloseWithError(ended)
		stdout.CloseWithError(ended)
	}()
	c := &connection{t: t, writer: write, replies: bufio.NewScanner(answers)}
	c.close = sync.OnceFunc(func() { write.Close(); answers.Close(); <-done })
	t.Cleanup(c.close)
	server, err := c.readName()
	return c, server, err
}

// readName reads an answer and returns the name of the server.
func (c *connection) readName() (string, error) {
	if !c.replies.Scan() {
		return "", c.replies.Err()
	}
	name, _, _ := strings.Cut(c.replies.Text(), " ")
	return name, nil
}

// request sends a line and returns the name of the server.
func (c *connection) request() (string, error) {
	if _, err := io.WriteString(c.writer, "still there?\n"); err != nil {
		return "", err
	}
	return c.readName()
}

// mustRequest is like ask, but ends the test if the server does not answer.
func (c *connection) mustRequest() string {
	c.t.Helper()
	server, err := c.request()
	must(c.t, err)
	return server
}

// holdConnections holds connections from the client to port 9000 of an address.
func holdConnections(
	t *testing.T, s *scenario.Scenario, addr netip.Addr, connections int, most time.Duration,
) (end func() load.Result) {
	t.Helper()
	return s.HoldConnections(t, "client", netip.AddrPortFrom(addr, 9000), connections, most)
}

// waitForListener waits until port 9000 of an address answers a line.
func waitForListener(t *testing.T, s *scenario.Scenario, addr netip.Addr) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		_, err := s.Output(ctx, "client", "bash", "-c",
			fmt.Sprintf("timeout 1 bash -c 'exec 3<>/dev/tcp/%s/9000; echo >&3; read <&3'", addr))
		return err
	}))
}
