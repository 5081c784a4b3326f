package connections

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/traffic"
)

// observation is how long the clients work before a check, so that each busy connection sends after the step.
const observation = 1500 * time.Millisecond

// clients is the program "lab traffic" on a host.
type clients struct {
	orders  *json.Encoder
	reports *json.Decoder
}

// clientsOn starts the clients of a host, unless they run. They end with the table.
func (r *run) clientsOn(host string) *clients {
	if c := r.clients[host]; c != nil {
		return c
	}
	in, orders := io.Pipe()
	reports, out := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var stderr strings.Builder
		err := r.Exec(context.Background(), host, cluster.Stdio{In: in, Out: out, Err: &stderr}, "lab", "traffic")
		err = errors.Join(fmt.Errorf("the clients on %s have ended: %s", host, &stderr), err)
		in.CloseWithError(err)
		out.CloseWithError(err)
	}()
	r.root.Cleanup(func() {
		orders.Close()
		reports.Close()
		<-ended
	})
	r.clients[host] = &clients{orders: json.NewEncoder(orders), reports: json.NewDecoder(reports)}
	return r.clients[host]
}

// order gives the clients of all hosts an order, and returns what they have noticed since the last one.
func (r *run) order(closeAll bool, open []row) outcome {
	r.t.Helper()
	targets := map[string][]traffic.Target{}
	for _, row := range open {
		r.clientsOn(row.host)
		targets[row.host] = append(targets[row.host], row.target)
	}
	for host, c := range r.clients {
		r.must(c.orders.Encode(traffic.Order{CloseAll: closeAll, Open: targets[host]}))
	}
	o := outcome{rows: r.rows, report: traffic.Report{}}
	for _, c := range r.clients {
		var answer traffic.Answer
		r.must(c.reports.Decode(&answer))
		maps.Copy(o.report, answer.Report)
		r.attempt.pause = max(r.attempt.pause, answer.Pause)
	}
	if r.routes != nil {
		r.routes.addChanges(o)
	}
	return o
}

func (r *run) closeAll() { r.order(true, nil) }

func (r *run) open(rows ...row) outcome { return r.order(false, rows) }

// check judges what the clients have noticed since the last check.
func (r *run) check(step string, exceptions ...exception) {
	r.t.Helper()
	r.checkUntil(step, func(outcome) error { return nil }, exceptions...)
}

// checkUntil repeats check until a condition shows that the step has taken effect.
func (r *run) checkUntil(step string, condition func(outcome) error, exceptions ...exception) {
	r.t.Helper()
	r.until(func() error {
		time.Sleep(observation)
		o := r.order(false, nil)
		r.judge(step, o, exceptions)
		if err := condition(o); err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
		return nil
	})
}

func (r *run) judge(step string, o outcome, exceptions []exception) {
	r.t.Helper()
	r.t.Logf("%s: %s", step, o.summary(exceptions))
	if err := o.verdict(exceptions); err != nil {
		r.t.Log(err) // the operation may end before it reports its violations
		r.attempt.addViolation(fmt.Errorf("%s: %w", step, err))
	}
}

// unused is the condition that some servers get no new connections.
func unused(servers ...string) func(outcome) error {
	return func(o outcome) error {
		for name, result := range o.report {
			if i := slices.IndexFunc(servers, func(server string) bool { return result.New[server] > 0 }); i >= 0 {
				return fmt.Errorf("%s still gets new connections of %s", servers[i], name)
			}
		}
		return nil
	}
}

// used is the condition that each of some servers has got a new connection in one of the checks.
func used(servers ...string) func(outcome) error {
	return func(o outcome) error {
		for _, result := range o.report {
			servers = slices.DeleteFunc(servers, func(server string) bool { return result.New[server] > 0 })
		}
		if len(servers) > 0 {
			return fmt.Errorf("%v get no new connections", servers)
		}
		return nil
	}
}

// recovered is the condition that no client has noticed anything but the lasting exceptions in two checks in a row.
func recovered(lasting ...exception) func(outcome) error {
	last := errors.New("the clients were checked only once")
	return func(o outcome) error {
		before := last
		last = o.verdict(lasting)
		return errors.Join(before, last)
	}
}
