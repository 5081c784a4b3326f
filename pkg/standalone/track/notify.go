package track

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

const (
	// lookEvery is how often the states are read. The hosts exchange their keepalives as often.
	lookEvery = 100 * time.Millisecond
	// maxWaiting limits the changes of a VIP that wait for a slow command. The oldest is dropped.
	maxWaiting = 16
	// headStart is how long a demotion waits for the commands of Master in the background. Quick commands so keep their order.
	headStart = 500 * time.Millisecond
	// exitGrace is how long an exiting process waits for its commands. With a handover it fits into the 30 s of the unit.
	exitGrace = 10 * time.Second
)

// Notifier tells commands of each change of this host's state. The commands of one VIP run one after the other, except
// those in the background.
type Notifier struct {
	// State returns the state for a VIP, or "" while it is undecided. Priority returns the host's priority.
	State    func(vip string) lbyaml.State
	Priority func(vip string) int
	// SetPromoted is called with true at the state Master, and with false once the commands of a later state have run.
	SetPromoted func(vip string, promoted bool)

	mu   sync.Mutex
	vips map[string]*notifiedVIP
	work sync.WaitGroup
}

type notifiedVIP struct {
	address       string
	notifications []lbyaml.Notification
	removed       bool // from the file, or from this host
	state         lbyaml.State
	waiting       []change
	promoted      bool   // see Notifier.SetPromoted
	busy          bool   // a goroutine works through waiting
	failure       string // of the last change that had a command
}

// change is a new state with its commands.
type change struct {
	state    lbyaml.State
	commands []lbyaml.Notification
}

// Set passes the file, and the addresses of this host. The commands of a VIP that has left the file are told Stop.
func (n *Notifier) Set(file *lbyaml.HostFile, own []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.vips == nil {
		n.vips = map[string]*notifiedVIP{}
	}
	failovers := failoversOf(file, own)
	for name, failover := range failovers {
		if n.vips[name] == nil && len(failover.Notify) > 0 {
			addr, _ := viprequest.ParseVIPName(name) // the file has only addresses
			n.vips[name] = &notifiedVIP{address: addr.String()}
		}
	}
	for name, vip := range n.vips {
		hosts := lbyaml.HostFilter(file.Order[name])
		vip.removed = len(hosts) == 0 || !hosts.Includes(own)
		if !vip.removed {
			vip.notifications = failovers[name].Notify
		}
	}
}

// Run follows the states until the context ends, and then tells all commands Stop.
func (n *Notifier) Run(ctx context.Context) {
	running, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	for clock := tick.From(ctx); ctx.Err() == nil; {
		n.look(running, n.State)
		select {
		case <-ctx.Done():
		case <-clock.Next(n.period()):
		}
	}
	n.look(running, func(string) lbyaml.State { return lbyaml.Stop })
	defer time.AfterFunc(exitGrace, kill).Stop()
	n.work.Wait()
}

// period spares a host without commands the wake-ups: it reads its file every second anyway.
func (n *Notifier) period() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.vips) == 0 {
		return time.Second
	}
	return lookEvery
}

// look starts the commands of the VIPs whose state has changed.
func (n *Notifier) look(ctx context.Context, stateOf func(vip string) lbyaml.State) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, vip := range n.vips {
		state := lbyaml.Stop
		if !vip.removed {
			state = stateOf(name)
		}
		if state != "" && state != vip.state {
			vip.enter(klog.FromContext(ctx), state, n.Priority(name))
		}
		n.updatePromoted(name, vip)
		switch {
		case vip.busy:
		case len(vip.waiting) > 0:
			vip.busy = true
			n.work.Go(func() { n.runWaiting(ctx, vip) })
		case vip.removed || len(vip.notifications) == 0:
			delete(n.vips, name)
		}
	}
}

// updatePromoted passes on whether the servers of this host may still act as the master. The caller holds the lock.
func (n *Notifier) updatePromoted(name string, vip *notifiedVIP) {
	isMaster := vip.state == lbyaml.Master && len(vip.notifications) > 0
	hasWork := vip.busy || len(vip.waiting) > 0
	if promoted := isMaster || (vip.promoted && hasWork); promoted != vip.promoted {
		vip.promoted = promoted
		n.SetPromoted(name, promoted)
	}
}

// enter queues the commands for a new state.
func (v *notifiedVIP) enter(logger klog.Logger, state lbyaml.State, priority int) {
	v.state = state
	values := strings.NewReplacer("$(STATE)", string(state), "$(VIP)", v.address, "$(PRIORITY)", strconv.Itoa(priority))
	next := change{state: state}
	for _, notification := range v.notifications {
		if !slices.Contains(notification.States, state) {
			continue
		}
		command := notification.Command
		command.Args = []string{command.Args[0]}
		for _, arg := range notification.Command.Args[1:] {
			command.Args = append(command.Args, values.Replace(arg))
		}
		notification.Command = command
		next.commands = append(next.commands, notification)
	}
	if len(next.commands) > 0 {
		v.waiting = append(v.waiting, next)
	}
	if len(v.waiting) > maxWaiting {
		logger.Error(nil, "Skipping the notify commands for a state change, because earlier commands "+
			"are still running", "vip", v.address, "state", v.waiting[0].state)
		v.waiting = v.waiting[1:]
	}
}

// runWaiting runs the commands of a VIP until no change waits.
func (n *Notifier) runWaiting(ctx context.Context, vip *notifiedVIP) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(vip.waiting) > 0 {
		next := vip.waiting[0]
		vip.waiting = vip.waiting[1:]
		vip.failure = ""
		n.mu.Unlock()
		n.runChange(ctx, vip, next)
		n.mu.Lock()
	}
	vip.busy = false
}

// runChange runs the commands of one change, and gives those in the background a head start before the next change.
func (n *Notifier) runChange(ctx context.Context, vip *notifiedVIP, c change) {
	ended := make(chan struct{}, len(c.commands))
	for _, notification := range c.commands {
		tell := func() {
			n.runCommand(ctx, vip, c.state, notification.Command)
			ended <- struct{}{}
		}
		if notification.Background {
			n.work.Go(tell)
		} else {
			tell()
		}
	}
	// After a start, Master follows Backup within a second. A script that stops a server must not overtake the one that starts it.
	wait := leaseless.MasterDownInterval
	if c.state == lbyaml.Master {
		wait = headStart
	}
	late := time.After(wait)
	for range c.commands {
		select {
		case <-ended:
		case <-late:
			return
		}
	}
}

// runCommand runs a command, and records its failure. It prints into the log, which stays open for a server that it starts.
func (n *Notifier) runCommand(ctx context.Context, vip *notifiedVIP, state lbyaml.State, command lbyaml.Command) {
	logger := klog.FromContext(ctx).WithValues("vip", vip.address, "state", state, "program", command.Args[0])
	logger.Info("Running a notify command")
	if err := run(ctx, command, os.Stderr); err != nil {
		logger.Error(err, "A notify command failed")
		n.mu.Lock()
		defer n.mu.Unlock()
		vip.failure = fmt.Sprintf("%s failed for state %s: %v", command.Args[0], state, err)
	}
}

// Failure describes a command that failed at the last change of a VIP, or returns "".
func (n *Notifier) Failure(vip string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if found := n.vips[vip]; found != nil {
		return found.failure
	}
	return ""
}
