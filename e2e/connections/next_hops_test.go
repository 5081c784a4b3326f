package connections

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/traffic"
)

// nextHopChanged is a failure of all rows of a VIP: the router's next hops for the VIP have changed, however briefly.
// The clients often miss that, because TCP repeats lost packets.
const nextHopChanged traffic.Kind = "next hop changed"

// routeLog follows the output of "ip -o monitor route".
type routeLog struct {
	mu      sync.Mutex
	partial string // the beginning of the next line
	hops    map[netip.Addr][]string
	changes map[netip.Addr][]traffic.Failure
}

func newRouteLog() *routeLog {
	return &routeLog{hops: map[netip.Addr][]string{}, changes: map[netip.Addr][]traffic.Failure{}}
}

// watchRoutes logs the routes of a host until the table ends. Call it before the first VIP is announced.
func (r *run) watchRoutes(host string) {
	r.routes = newRouteLog()
	signals, ended := make(chan os.Signal, 1), make(chan error, 1)
	go func() {
		ended <- r.Exec(context.Background(), host, cluster.Stdio{Out: r.routes, Signals: signals}, "ip", "-o", "monitor", "route")
	}()
	r.root.Cleanup(func() {
		select {
		case err := <-ended:
			r.root.Errorf("the monitor of the routes on %s has ended early: %v", host, err)
		default:
			signals <- syscall.SIGTERM
			<-ended
		}
	})
}

var (
	hostRoute = regexp.MustCompile(`^(Deleted )?([0-9a-f.:]+) `)
	gateway   = regexp.MustCompile(`via (?:inet6 )?(\S+)`)
)

func (l *routeLog) Write(output []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := strings.Split(l.partial+string(output), "\n")
	l.partial = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		if match := hostRoute.FindStringSubmatch(line); match != nil {
			if vip, err := netip.ParseAddr(match[2]); err == nil {
				l.record(vip, match[1] != "", line)
			}
		}
	}
	return len(output), nil
}

// record ignores a route that is replaced by one with the same next hops, as after a change of its communities.
func (l *routeLog) record(vip netip.Addr, deleted bool, line string) {
	var hops []string
	if !deleted {
		for _, match := range gateway.FindAllStringSubmatch(line, -1) {
			hops = append(hops, match[1])
		}
		slices.Sort(hops)
	}
	if !slices.Equal(hops, l.hops[vip]) {
		l.changes[vip] = append(l.changes[vip], traffic.Failure{Kind: nextHopChanged, Detail: fmt.Sprintf("from %v to %v", l.hops[vip], hops)})
	}
	l.hops[vip] = hops
}

// hopCount returns the number of next hops that a VIP has now.
func (l *routeLog) hopCount(vip netip.Addr) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.hops[vip])
}

// addChanges adds the changes since the last call to the results of the rows.
func (l *routeLog) addChanges(o outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range o.rows {
		if result, reported := o.report[r.target.Name]; reported {
			result.Failures = append(result.Failures, l.changes[r.target.Address.Addr()]...)
			o.report[r.target.Name] = result
		}
	}
	clear(l.changes)
}

func TestOnlyOtherNextHopsAreAChange(t *testing.T) {
	const (
		both    = "198.51.100.1 nhid 7 proto bgp metric 20 \\\tnexthop via 10.87.0.1 dev eth0 weight 1 \\\tnexthop via 10.87.0.2 dev eth0 weight 1\n"
		one     = "198.51.100.1 nhid 8 via 10.87.0.2 dev eth0 proto bgp metric 20\n"
		another = "198.51.100.2 nhid 8 via 10.87.0.2 dev eth0 proto bgp metric 20\n"
	)
	for output, want := range map[string]int{both: 0, another: 0, one: 1, one + both: 2, "Deleted " + both + both: 2} {
		log := newRouteLog()
		changes := func(output string) int {
			fmt.Fprint(log, output[:20])
			fmt.Fprint(log, output[20:])
			target := traffic.Target{Name: "a", Address: netip.MustParseAddrPort("198.51.100.1:80")}
			o := outcome{rows: []row{{target: target}}, report: traffic.Report{"a": {}}}
			log.addChanges(o)
			return len(o.report["a"].Failures)
		}
		changes(both)
		if got := changes(output); got != want {
			t.Errorf("%q has %d changes, want %d", output, got, want)
		}
	}
}
