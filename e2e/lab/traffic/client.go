package traffic

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

const (
	// busyEvery is the interval at which busy connections and UDP flows send.
	busyEvery = time.Second
	// checkPace spreads the packets of a check, so that they overflow no queue.
	checkPace = time.Millisecond
)

// client makes the traffic of one target.
type client struct {
	Target
	ctx     context.Context
	stop    context.CancelFunc
	timeout time.Duration
	slots   []*slot
	// shortOnes is held for reading by each short connection, so that a check can wait for them.
	shortOnes sync.RWMutex

	mu     sync.Mutex
	result Result
}

// slot holds a long connection or a flow. If that breaks, the next check replaces it.
type slot struct {
	network string
	mu      sync.Mutex
	conn    *conn
}

func startClient(ctx context.Context, target Target, timeout time.Duration) *client {
	c := &client{Target: target, timeout: timeout}
	c.ctx, c.stop = context.WithCancel(ctx)
	c.takeResult()
	for i := range target.Flows + target.Busy + target.Idle {
		s := &slot{network: "tcp"}
		if i < target.Flows {
			s.network = "udp"
		}
		if i < target.Flows+target.Busy {
			go c.repeat(busyEvery, func() { c.use(s, false) })
		}
		c.slots = append(c.slots, s)
	}
	if target.NewEvery > 0 {
		go c.repeat(target.NewEvery, func() { go c.connectOnce() })
	}
	return c
}

func (c *client) repeat(every time.Duration, do func()) {
	for {
		// All clients wake at the same moments, which costs a guest less CPU time.
		select {
		case <-c.ctx.Done():
			return
		case <-time.After(time.Until(time.Now().Truncate(every).Add(every))):
			do()
		}
	}
}

// check uses each long connection, replaces the broken ones, and waits for the short connections that have begun.
func (c *client) check() {
	var work sync.WaitGroup
	for _, s := range c.slots {
		work.Go(func() { c.use(s, true) })
		time.Sleep(checkPace)
	}
	work.Go(func() {
		c.shortOnes.Lock()
		defer c.shortOnes.Unlock()
	})
	work.Wait()
}

// use exchanges a message on the connection of a slot. In a check it also fills an empty slot, and counts the connection.
func (c *client) use(s *slot, inCheck bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && !c.exchange(s.conn) {
		s.conn.close()
		s.conn = nil
	}
	if inCheck && s.conn == nil {
		s.conn = c.connect(s.network)
	}
	if inCheck && s.conn != nil {
		c.record(func(r *Result) { r.Open[s.conn.server]++ })
	}
}

func (c *client) connectOnce() {
	c.shortOnes.RLock()
	defer c.shortOnes.RUnlock()
	if conn := c.connect("tcp"); conn != nil {
		conn.close()
		c.record(func(r *Result) { r.New[conn.server]++ })
	}
}

// connect returns a connection that has had its first answer, or nil.
func (c *client) connect(network string) *conn {
	conn, err := dial(c.ctx, network, c.Target, c.timeout)
	if err != nil {
		c.fail(NewFailed, "", err.Error())
		return nil
	}
	if !c.exchange(conn) {
		conn.close()
		return nil
	}
	return conn
}

// exchange records what is wrong with the next answer on a connection, and reports whether the connection still works.
func (c *client) exchange(conn *conn) bool {
	server, source, err := conn.ask(c.timeout)
	if err != nil {
		c.fail(kindOf(conn, err), conn.server, err.Error())
		return false
	}
	if conn.server != "" && server != conn.server {
		c.fail(FlowMoved, conn.server, "to "+server)
	}
	if c.Source.IsValid() && source != c.Source.String() {
		if conn.udp {
			c.fail(FlowSource, server, source)
		} else if conn.server == "" {
			c.fail(WrongSource, server, source)
		}
	}
	conn.server = server
	return true
}

func kindOf(conn *conn, err error) Kind {
	switch {
	case conn.server == "":
		return NewFailed
	case conn.udp:
		return FlowLost
	case errors.Is(err, os.ErrDeadlineExceeded):
		return Hang
	default:
		return Reset
	}
}

func (c *client) fail(kind Kind, server, detail string) {
	c.record(func(r *Result) { r.Failures = append(r.Failures, Failure{Kind: kind, Server: server, Detail: detail}) })
}

func (c *client) record(change func(*Result)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.result)
}

func (c *client) takeResult() (taken Result) {
	c.record(func(r *Result) { taken, *r = *r, Result{Open: map[string]int{}, New: map[string]int{}} })
	return taken
}
