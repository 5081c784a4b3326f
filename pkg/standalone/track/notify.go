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
	// lookEvery is how often the Notifier polls the VIPs' states, and so the maximum delay of a notify command. It
	// equals the interval of the hosts' keepalives.
	lookEvery = 100 * time.Millisecond
	// maxWaiting limits how many state changes of a VIP may queue behind a slow command. Beyond that, the oldest is
	// dropped.
	maxWaiting = 16
	// headStart is how long the commands for the next state wait for the background commands that were started on
	// entering the state Master. If the wait were too short, a command for Backup could overtake a quick command for
	// Master. If it were too long, a slow command for Master would delay the commands that demote this host's servers.
	headStart = 500 * time.Millisecond
	// routesWithin is the longest time for which the state Master waits for subnet routes. They normally follow within
	// 100 ms, but never come if a VIP of the group cannot be bound.
	routesWithin = 2 * time.Second
	// exitGrace is how long an exiting process waits for its notify commands before it kills them. Together with the
	// transfer of the VIPs, it must fit into the systemd unit's stop timeout of 30 s.
	exitGrace = 10 * time.Second
)

// Notifier runs the configured notify commands whenever this host's state for a VIP changes. The commands of one VIP
// run one after the other, except those that are configured to run in the background.
type Notifier struct {
	// State returns the state for a VIP, or "" while it is undecided. Priority returns the host's priority.
	State    func(vip string) lbyaml.State
	Priority func(vip string) int
	// AwaitsRoutes reports whether subnet routes are still to be added, which the commands for Master may need.
	AwaitsRoutes func(vip string) bool
	// SetPromoted tells the election whether the notify commands may have left a server on this host in the master
	// role. The VIP's next holder waits for false before it runs its own commands for Master. SetPromoted is called
	// with true on entering the state Master, and with false once the commands of a later state have run.
	SetPromoted func(vip string, promoted bool)

	mu   sync.Mutex
	vips map[string]*notifiedVIP
	work sync.WaitGroup
}

type notifiedVIP struct {
	address       string
	notifications []lbyaml.Notification
	removed       bool // the VIP is no longer in the file, or this host may no longer hold it
	state         lbyaml.State
	masterSince   time.Time // when State began to report Master; zero in other states
	waiting       []change
	promoted      bool   // the last value passed to Notifier.SetPromoted
	busy          bool   // a goroutine is running the commands in waiting
	failure       string // the error of a command at the last state change that had commands
}

// change is a new state with its commands.
type change struct {
	state    lbyaml.State
	commands []lbyaml.Notification
}

// Set replaces the notify commands with those that the file has for the host with the addresses own. A VIP that was
// removed from the file gets a last notification with the state Stop.
func (n *Notifier) Set(file *lbyaml.HostFile, own []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.vips == nil {
		n.vips = map[string]*notifiedVIP{}
	}

	failovers := failoversOf(file, own)
	for name, failover := range failovers {
		if n.vips[name] == nil && len(failover.Notify) > 0 {
			addr, _ := viprequest.ParseVIPName(name) // each VIP of the file is named after its address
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

// Run polls the states until the context ends, and then runs the commands for the state Stop.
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

// period returns the polling interval. Without notify commands it is one second, to avoid needless wake-ups: the
// process wakes up that often anyway to read its file.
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
			state = n.delayMaster(name, vip, stateOf(name))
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

// delayMaster returns the state, or "" while the state Master waits for subnet routes.
func (n *Notifier) delayMaster(name string, vip *notifiedVIP, state lbyaml.State) lbyaml.State {
	if state != lbyaml.Master {
		vip.masterSince = time.Time{}
		return state
	}
	if vip.masterSince.IsZero() {
		vip.masterSince = time.Now()
	}
	if time.Since(vip.masterSince) < routesWithin && n.AwaitsRoutes(name) {
		return ""
	}
	return state
}

// updatePromoted works out whether this host's servers may still be acting as the master, and calls SetPromoted if the
// answer has changed. The answer is yes during the state Master, and afterwards until all queued commands have run. The
// caller holds the lock.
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

// runWaiting runs the commands of a VIP's queued state changes until the queue is empty.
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

// runChange runs the commands of one state change. It waits a limited time for the background commands, so that the
// commands of the next change do not normally overtake them.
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

	// Give the background commands time to finish before the next state change. States other than Master get more time:
	// when fairlead-lb starts, the state Master follows Backup within a second, and a Backup script that stops a server
	// must not finish after the Master script that starts it.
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

// runCommand runs a notify command, and records its failure. The command writes directly to this process's standard
// error instead of a pipe, so that a server that it starts can keep writing after the command has exited.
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
