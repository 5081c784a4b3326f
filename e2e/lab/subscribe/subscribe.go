// Package subscribe has clients that only wait for their server, and that server. Neither sends TCP keepalives.
package subscribe

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// Port is the port of the publisher and of its frontends.
const Port = 9100

const connectTimeout, connectsAtOnce = time.Minute, 16

// Publish greets each client with a byte, and sends another one to all clients for each line of in. It prints a line as
// soon as it listens, and ends with in.
func Publish(ctx context.Context, in io.Reader, out io.Writer) error {
	listener, err := (&net.ListenConfig{KeepAlive: -1}).Listen(ctx, "tcp", fmt.Sprint(":", Port))
	if err != nil {
		return err
	}
	var clients sync.Map
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			clients.Store(client, true)
			fmt.Fprint(client, "!")
		}
	})
	fmt.Fprintln(out, "listening")
	for lines := bufio.NewScanner(in); lines.Scan(); {
		for client := range clients.Range {
			fmt.Fprint(client.(net.Conn), "!")
		}
	}
	defer accepting.Wait()
	return listener.Close()
}

// Fates counts how the waiting of the clients of one address has ended.
type Fates struct {
	Served, Reset, Hung   int
	FirstReset, LastReset time.Time
}

func (f *Fates) add(err error) {
	switch {
	case err == nil:
		f.Served++
	case errors.Is(err, os.ErrDeadlineExceeded):
		f.Hung++
	default:
		f.Reset++
		f.LastReset = time.Now()
		if f.Reset == 1 {
			f.FirstReset = f.LastReset
		}
	}
}

// Wait opens connections to each address, and then prints a line. Each waits for a message or an error, until the
// context ends. The second line has the Fates by address, as JSON.
func Wait(ctx context.Context, addresses []netip.Addr, each int, out io.Writer) error {
	conns := make([]net.Conn, len(addresses)*each)
	var connecting errgroup.Group
	connecting.SetLimit(connectsAtOnce)
	for i := range conns {
		connecting.Go(func() (err error) {
			conns[i], err = connect(ctx, addresses[i/each])
			return err
		})
	}
	if err := connecting.Wait(); err != nil {
		return err
	}
	fates := map[netip.Addr]*Fates{}
	for _, addr := range addresses {
		fates[addr] = &Fates{}
	}
	var mu sync.Mutex
	var waiting sync.WaitGroup
	for i, conn := range conns {
		context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
		waiting.Go(func() {
			_, err := conn.Read(make([]byte, 1))
			mu.Lock()
			defer mu.Unlock()
			fates[addresses[i/each]].add(err)
		})
	}
	fmt.Fprintln(out, "connected")
	waiting.Wait()
	return json.NewEncoder(out).Encode(fates)
}

// connect tries until it is greeted, because the frontend may be new.
func connect(ctx context.Context, addr netip.Addr) (net.Conn, error) {
	end := time.Now().Add(connectTimeout)
	for {
		conn, err := connectOnce(ctx, addr)
		if err == nil || ctx.Err() != nil || time.Now().After(end) {
			return conn, err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func connectOnce(ctx context.Context, addr netip.Addr) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: -1, Deadline: time.Now().Add(5 * time.Second)}
	conn, err := dialer.DialContext(ctx, "tcp", netip.AddrPortFrom(addr, Port).String())
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(dialer.Deadline) // Read reports a broken socket
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, conn.SetDeadline(time.Time{})
}
