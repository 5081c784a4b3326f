package traffic

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// resendAfter is how long a UDP flow waits for an answer before it sends again.
const resendAfter = time.Second

// conn is a TCP connection or a UDP flow.
type conn struct {
	socket    net.Conn
	reader    *bufio.Reader
	udp, http bool
	// server has given the last answer.
	server string
	close  func()
}

// dial opens a connection that ends with the context. It sends no keepalives, so that an idle connection is silent.
func dial(ctx context.Context, network string, target Target, timeout time.Duration) (*conn, error) {
	dialer := net.Dialer{Timeout: timeout, KeepAlive: -1}
	socket, err := dialer.DialContext(ctx, network, target.Address.String())
	if err != nil {
		return nil, err
	}
	forget := context.AfterFunc(ctx, func() { _ = socket.Close() })
	c := &conn{socket: socket, reader: bufio.NewReaderSize(socket, 256), udp: network == "udp", http: target.HTTP}
	c.close = func() {
		forget()
		_ = socket.Close()
	}
	return c, nil
}

// ask returns the name of the server, and the client address that the server sees.
func (c *conn) ask(timeout time.Duration) (server, source string, err error) {
	var line string
	if c.udp {
		line, err = c.askByUDP(time.Now().Add(timeout))
	} else {
		line, err = c.askByTCP(time.Now().Add(timeout))
	}
	if err != nil {
		return "", "", err
	}
	server, source, ok := strings.Cut(strings.TrimSpace(line), " ")
	if !ok {
		return "", "", fmt.Errorf("invalid answer %q", line)
	}
	return server, source, nil
}

// askByUDP sends again after a loss or an ICMP error, as UDP clients do.
func (c *conn) askByUDP(deadline time.Time) (line string, err error) {
	for time.Now().Before(deadline) {
		next := time.Now().Add(resendAfter)
		line, err = c.sendLine(next)
		if err == nil {
			break
		}
		time.Sleep(time.Until(next))
	}
	return line, err
}

func (c *conn) sendLine(deadline time.Time) (string, error) {
	if err := c.socket.SetDeadline(deadline); err != nil {
		return "", err
	}
	// A TCP server sends its first line without being asked.
	if c.udp || c.server != "" {
		if _, err := io.WriteString(c.socket, "\n"); err != nil {
			return "", err
		}
	}
	return c.reader.ReadString('\n')
}

func (c *conn) askByTCP(deadline time.Time) (string, error) {
	if !c.http {
		return c.sendLine(deadline)
	}
	if err := c.socket.SetDeadline(deadline); err != nil {
		return "", err
	}
	if _, err := io.WriteString(c.socket, "GET / HTTP/1.1\r\nHost: lab\r\n\r\n"); err != nil {
		return "", err
	}
	response, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}
