package netnstest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"
)

const (
	// answerTimeout is how long Ask waits for an answer. It is long, so that tests do not fail on a busy machine.
	answerTimeout = 15 * time.Second
	// silenceTimeout is how long AskBriefly waits. Packets to closed ports are dropped, so a test that expects no
	// answer always waits this long.
	silenceTimeout = time.Second
)

// connectionCount gives each connection of Ask a source port of its own. The kernel may pick a port twice, and IPVS
// then reuses the backend of the earlier connection without running its scheduler.
var connectionCount atomic.Int64

// Serve answers TCP and UDP on a port of the host until the test ends. The answer contains name
// and the client's address as the server sees it.
func (s *Space) Serve(port int, name string) {
	s.t.Helper()
	s.Do(func() error {
		listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
		if err != nil {
			return err
		}
		packets, err := net.ListenPacket("udp", fmt.Sprintf(":%d", port))
		if err != nil {
			return err
		}
		s.t.Cleanup(func() { _, _ = listener.Close(), packets.Close() })

		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				// The error is ignored, because the client may have closed the connection.
				_, _ = fmt.Fprintf(conn, "%s %s", name, conn.RemoteAddr())
				_ = conn.Close()
			}
		}()

		go func() {
			buffer := make([]byte, 100)
			for {
				_, from, err := packets.ReadFrom(buffer)
				if err != nil {
					return
				}
				_, _ = packets.WriteTo([]byte(name+" "+from.String()), from)
			}
		}()
		return nil
	})
}

// Ask connects to a server started by Serve. network is "tcp" or "udp"; from is the client's
// address, or empty for any. Ask returns the server's name and the client's address as the server
// sees it.
func (s *Space) Ask(network, from, to string, port int) (name, seen string, err error) {
	return s.sendRequest(network, from, to, port, answerTimeout)
}

// AskBriefly works like Ask, but gives up early. Use it if no answer is expected.
func (s *Space) AskBriefly(network, from, to string, port int) (name, seen string, err error) {
	return s.sendRequest(network, from, to, port, silenceTimeout)
}

func (s *Space) sendRequest(
	network, from, to string, port int, timeout time.Duration,
) (name, seen string, err error) {
	err = s.Try(func() error {
		dialer := net.Dialer{Timeout: timeout}
		local := net.JoinHostPort(from, fmt.Sprint(20000+connectionCount.Add(1)%10000))
		if network == "tcp" {
			dialer.LocalAddr, err = net.ResolveTCPAddr(network, local)
		} else {
			dialer.LocalAddr, err = net.ResolveUDPAddr(network, local)
		}
		if err != nil {
			return err
		}

		conn, err := dialer.Dial(network, net.JoinHostPort(to, fmt.Sprint(port)))
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		_ = conn.SetDeadline(time.Now().Add(timeout))

		if network == "udp" {
			if _, err := conn.Write([]byte("who")); err != nil {
				return err
			}
		}
		buffer := make([]byte, 100)
		length, err := conn.Read(buffer)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}

		var peer string
		if _, err := fmt.Sscan(string(buffer[:length]), &name, &peer); err != nil {
			return err
		}
		seen, _, err = net.SplitHostPort(peer)
		return err
	})
	return name, seen, err
}
