package tests

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// requestTimeout is the timeout of a request that must not be lost. A busy machine only delays a request.
const requestTimeout = 25 * time.Second

// clientResult is what a client notices of an event.
type clientResult struct {
	failed, sent int
	// outage is the longest time from the first to the last failed request to a URL.
	outage time.Duration
	byURL  map[string]cluster.ProbeSummary
}

// probeFromFarClient sends HTTP requests from the client behind the router during an event.
func probeFromFarClient(
	t *testing.T, s *scenario.Scenario, addresses []netip.Addr, event func(context.Context) error,
) clientResult {
	t.Helper()
	return probeFromHost(t, s, "far", addresses, event)
}

// probeFromHost is like probeFromFarClient, for any host. On a quiet machine a request fails if TCP must repeat it.
func probeFromHost(
	t *testing.T, s *scenario.Scenario, host string, addresses []netip.Addr, event func(context.Context) error,
) clientResult {
	t.Helper()
	timeout := requestTimeout
	if isStrictRun() {
		timeout = 900 * time.Millisecond
	}
	return probeURLsDuring(t, s, host, scenario.URLs(addresses), timeout, event)
}

// udpURLs returns the UDP ports of an allProtocolsService. Nobody repeats a datagram, so one lost packet
// is a failed request, however long the client waits.
func udpURLs(addresses []netip.Addr) (urls []string) {
	for _, addr := range addresses {
		urls = append(urls, "udp://"+netip.AddrPortFrom(addr, 9000).String())
	}
	return urls
}

// probeURLsDuring sends requests during an event, and until all URLs answer again. They must answer before.
func probeURLsDuring(
	t *testing.T, s *scenario.Scenario, host string, urls []string, timeout time.Duration,
	event func(context.Context) error,
) (out clientResult) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	probe, err := s.Probe(ctx, host, cluster.ProbeOptions{Every: requestInterval(urls), Timeout: timeout}, urls...)
	must(t, err)
	must(t, scenario.Until(ctx, probe.Up))
	must(t, event(ctx))
	time.Sleep(time.Second) // for requests after the event
	must(t, scenario.Until(ctx, probe.Up))
	summaries, err := probe.Stop()
	must(t, err)
	out.byURL = map[string]cluster.ProbeSummary{}
	for _, summary := range summaries {
		out.byURL[summary.URL] = summary
		out.failed, out.sent = out.failed+summary.Failed, out.sent+summary.Sent
		out.outage = max(out.outage, time.Duration(summary.FailedForMS)*time.Millisecond)
		t.Logf("%s: %d of %d requests failed, within %.0f ms from %s: %v", summary.URL,
			summary.Failed, summary.Sent, summary.FailedForMS, summary.FirstFailed, summary.Why)
	}
	return out
}

// requestInterval is the time between two requests to one of the URLs, for 100 requests a second.
func requestInterval(urls []string) time.Duration {
	return time.Duration(len(urls)) * 10 * time.Millisecond
}

// checkNoLoss returns an error if a client lost a request.
func checkNoLoss(seen clientResult) error {
	if seen.failed > 0 {
		return fmt.Errorf("%d of %d requests failed", seen.failed, seen.sent)
	}
	return nil
}

// waitForAllURLs waits until 20 requests in a row to each URL are answered. Then every node serves.
func waitForAllURLs(t *testing.T, s *scenario.Scenario, host string, urls []string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		options := cluster.ProbeOptions{Count: 20, Every: requestInterval(urls), Timeout: 2 * time.Second}
		probe, err := s.Probe(ctx, host, options, urls...)
		if err != nil {
			return err
		}
		summaries, err := probe.Wait(ctx)
		for _, summary := range summaries {
			if summary.Failed > 0 {
				err = fmt.Errorf("%s: %v", summary.URL, summary.Why)
			}
		}
		return err
	}))
}

// connectionSetScript opens $1 connections to port 9000 of each further argument. At once, and for each line of
// the input, it prints the answers of all connections in one line. A broken connection has none.
const connectionSetScript = `trap '' PIPE; count=$1; shift
for addr; do for ((i = 0; i < count; i++)); do exec {fd}<>/dev/tcp/$addr/9000 || exit; fds+=($fd); done; done
while :; do
  answers= end=$((SECONDS + 60))
  for fd in ${fds[@]}; do
    read -r -t $((end > SECONDS ? end - SECONDS : 1)) -u $fd answer 2>/dev/null || answer=
    answers+=$answer,
  done
  echo "${answers%,}"
  read -r || exit 0
  for fd in ${fds[@]}; do echo 2>/dev/null >&$fd; done
done`

// connectionSet is many established connections of one host.
type connectionSet struct {
	in  io.Writer
	out *bufio.Scanner
	// firstAnswers has the first answer of each connection: the server, and the client as the server sees it.
	firstAnswers []string
}

// openConnectionSet opens a number of connections to each address. They end with the test.
func openConnectionSet(t *testing.T, s *scenario.Scenario, host string, count int, addresses ...netip.Addr) *connectionSet {
	t.Helper()
	command := []string{"bash", "-c", connectionSetScript, "bash", fmt.Sprint(count)}
	for _, addr := range addresses {
		command = append(command, addr.String())
	}
	stdin, write := io.Pipe()
	answers, stdout := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		var errs strings.Builder
		err := s.Exec(context.Background(), host, cluster.Stdio{In: stdin, Out: stdout, Err: &errs}, command...)
		ended := fmt.Errorf("the connections to %v ended: %w: %s", addresses, cmp.Or(err, io.EOF), errs.String())
		stdin.CloseWithError(ended)
		stdout.CloseWithError(ended)
	}()
	t.Cleanup(func() { write.Close(); answers.Close(); <-done })
	c := &connectionSet{in: write, out: bufio.NewScanner(answers)}
	if !c.out.Scan() {
		t.Fatal(c.out.Err())
	}
	c.firstAnswers = strings.Split(c.out.Text(), ",")
	for _, answer := range c.firstAnswers {
		if answer == "" {
			t.Fatalf("a new connection to %v has no answer: %q", addresses, c.firstAnswers)
		}
	}
	return c
}

// brokenServers sends a line on each connection. It returns the server of each connection that does not
// answer as it did at first.
func (c *connectionSet) brokenServers() (servers []string, err error) {
	if _, err := io.WriteString(c.in, "\n"); err != nil {
		return nil, err
	}
	if !c.out.Scan() {
		return nil, c.out.Err()
	}
	for i, answer := range strings.Split(c.out.Text(), ",") {
		if server, _, _ := strings.Cut(c.firstAnswers[i], " "); answer != c.firstAnswers[i] {
			servers = append(servers, server)
		}
	}
	return servers, nil
}

// checkIntact returns an error if a connection broke.
func (c *connectionSet) checkIntact() error {
	servers, err := c.brokenServers()
	if len(servers) > 0 {
		return fmt.Errorf("%d of %d established connections broke: to %v", len(servers), len(c.firstAnswers), servers)
	}
	return err
}
