// Package traffic keeps servers of package serve busy with long TCP connections, UDP flows and new connections, and reports
// what the clients notice. The only time that it measures is how long the machine has stood still.
package traffic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"time"
)

// Target describes the traffic to one address.
type Target struct {
	Name    string
	Address netip.AddrPort
	// HTTP makes the TCP connections send requests instead of lines.
	HTTP bool
	// Busy connections and UDP Flows send every second. Idle connections send only in a check.
	Busy, Idle, Flows int
	// NewEvery is the interval between short connections, or 0 for none.
	NewEvery time.Duration
	// Source is the client address that the servers must see, if it is valid.
	Source netip.Addr
}

// Order is a line of the input. The client carries it out, checks all connections, and prints an Answer.
type Order struct {
	// CloseAll ends the traffic to all earlier targets.
	CloseAll bool
	Open     []Target
}

// Answer is a line of the output.
type Answer struct {
	Report Report
	// Pause is the longest time for which the program did not run since the last answer.
	Pause time.Duration
}

// Report has the result of each target by name.
type Report map[string]Result

// Result is what the clients of a target have noticed since the last report.
type Result struct {
	// Open counts the long connections and flows that work, and New the short connections that were answered, by server.
	Open, New map[string]int
	Failures  []Failure
}

// Failure is something that a client has noticed. Server is empty if the connection has never had an answer.
type Failure struct {
	Kind           Kind
	Server, Detail string
}

// Kind is a kind of Failure.
type Kind string

// The kinds of failures.
const (
	Reset       Kind = "reset"           // a long TCP connection has ended
	Hang        Kind = "hang"            // a long TCP connection gets no answer
	FlowLost    Kind = "UDP flow lost"   // a UDP flow gets no answer
	FlowMoved   Kind = "UDP flow moved"  // a UDP flow is answered by another server
	FlowSource  Kind = "UDP client IP"   // the server of a UDP flow does not see Target.Source
	NewFailed   Kind = "new one failed"  // a new connection or flow gets no first answer
	WrongSource Kind = "wrong client IP" // the server of a TCP connection does not see Target.Source
)

// Run carries out orders until the input ends. A connection hangs if it gets no answer within timeout.
func Run(ctx context.Context, timeout time.Duration, in io.Reader, out io.Writer) error {
	var clients []*client
	closeAll := func() {
		for _, c := range clients {
			c.stop()
		}
		clients = nil
	}
	defer closeAll()
	pauses, stop := &pauseMeter{lastTick: time.Now()}, make(chan struct{})
	go pauses.run(stop)
	defer close(stop)
	for orders := json.NewDecoder(in); ; {
		var order Order
		if err := orders.Decode(&order); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read an order: %w", err)
		}
		if order.CloseAll {
			closeAll()
		}
		for _, target := range order.Open {
			clients = append(clients, startClient(ctx, target, timeout))
		}
		if err := json.NewEncoder(out).Encode(Answer{Report: checkAll(clients), Pause: pauses.take()}); err != nil {
			return fmt.Errorf("write a report: %w", err)
		}
	}
}

func checkAll(clients []*client) Report {
	var work sync.WaitGroup
	for _, c := range clients {
		work.Go(c.check)
	}
	work.Wait()
	report := Report{}
	for _, c := range clients {
		report[c.Name] = c.takeResult()
	}
	return report
}
