package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/proxyproto"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/version"
)

// Run executes a program's root command, and returns the exit status. A signal cancels the command's context. Run
// returns early if the watchdog finds a thread that is stuck in the kernel.
func Run(command *cobra.Command) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	defer klog.Flush()

	// Only moby/ipvs uses logrus. Its warnings about modprobe are misleading, and the programs
	// report missing kernel features themselves.
	logrus.SetOutput(io.Discard)
	command.SetOut(printable.Writer(os.Stdout))
	command.AddCommand(loadCommand())

	ended := make(chan error, 2)
	// The watchdog does not use ctx, because it must keep running during the shutdown after a signal.
	watching, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	go func() { ended <- runWatchdog(watching, os.DirFS("/proc/self/task")) }()
	go func() { ended <- command.ExecuteContext(tick.Share(ctx)) }()

	if err := <-ended; err != nil {
		fmt.Fprintf(printable.Writer(os.Stderr), "%s: %v\n", command.Name(), err)
		return 1
	}
	return 0
}

// AnnouncerConfig configures the sender of gratuitous ARP and unsolicited neighbor advertisements. *agent may still be
// nil, but must be set before the first announcement.
func AnnouncerConfig(logger klog.Logger, agent **speaker.Speaker, isolated bool) layer2.Config {
	return layer2.Config{
		Allowed:       func(addr netip.Addr) bool { return (*agent).MayAnnounce(addr) },
		Seen:          func(claim model.AddressClaim) { (*agent).HandleAddressClaim(claim) },
		Holder:        func(b model.Binding) (string, bool) { return (*agent).HolderMAC(b) },
		Successors:    func(b model.Binding) []string { return (*agent).SuccessorMACs(b) },
		Ignores:       func(mac string) bool { return (*agent).IgnoresHost(mac) },
		IsForeign:     func(mac string) bool { return (*agent).IsForeignHost(mac) },
		AnswersProbes: func(vip netip.Addr) bool { return isolated || (*agent).IsUnbound(vip) },

		Withholds:        func(addr netip.Addr) bool { return (*agent).WithholdsAnnouncement(addr) },
		PostponesRefresh: func() bool { return (*agent).MayBeCutOff() },
		OnError: func(binding model.Binding, err error) {
			if err != nil {
				logger.Error(err, "Cannot announce the VIP, will retry", "vip", binding.Addr,
					"interface", binding.Interface)
			}
		},
	}
}

// SpeakerHost returns the functions through which the speaker reads host state, in both fairlead-speaker and
// fairlead-lb.
func (l *Layers) SpeakerHost() speaker.Host {
	return speaker.Host{
		Counters: l.Counters(), Gateways: l.Host, InputDropChains: l.InputDropChains(),
		WatchInterfaces: l.Host.Watch, WatchRPFilters: l.Host.WatchRPFilters,
	}
}

// preparedModules returns the kernel modules that Prepare loads after ip_vs. The kernel would load most of them on
// demand, but that can deadlock (see ipvs.DeadlockingSchedulers). Also, in a container without /lib/modules, Check can
// only recognize a missing module by the fact that it is not loaded. Modules that create network devices are still
// loaded on demand.
func preparedModules() []string {
	groups := slices.DeleteFunc(slices.Clone(model.KernelModules), func(group model.ModuleGroup) bool { return group.CreatesDevices })
	return model.Distinct(slices.Concat(model.ModuleNames(groups...), model.SchedulerModules(v1alpha1.Schedulers)))
}

// Prepare loads kernel modules and, for --placement=isolated, creates the network namespace. It never fails, because
// the speaker later reports each unmet requirement with a remedy.
func Prepare(ctx context.Context, node *Node) {
	loadIPVS(ctx)
	// Ignore the error: on a node without modules.builtin, modprobe also fails for modules that are built in.
	_ = exec.CommandContext(ctx, "modprobe", append([]string{"--quiet", "--all"}, preparedModules()...)...).Run()
	if node.Isolated() {
		l := &Layers{node: node}
		defer l.Close()
		fmt.Print(sysctl.Render(l.checkRequirements())) // the checks create the namespace as a side effect
		return
	}
	// Remove any network namespace that an earlier speaker with --placement=isolated left behind. That must happen
	// here, because a speaker with --placement=host lacks the privileges to unmount it.
	if err := isolated.Unmount(node.namespacePath()); err != nil {
		fmt.Fprintln(os.Stderr, "fairlead-speaker prepare:", err)
	}
}

// RelayCommand returns the command that runs the relay for the PROXY protocol.
func RelayCommand() *cobra.Command {
	var config proxyproto.Config
	command := &cobra.Command{
		Use:  "relay",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			klog.FromContext(cmd.Context()).Info("Starting the relay", "version", version.String())
			if config.MaxConnections < 2 {
				return fmt.Errorf("invalid --max-connections=%d: must be at least 2, for example 65536", config.MaxConnections)
			}
			if config.DrainTimeout < 0 {
				return fmt.Errorf("invalid --drain-timeout=%v: must not be negative, for example 25s", config.DrainTimeout)
			}

			if err := switchToRelayUser(); err != nil {
				return fmt.Errorf("cannot switch to user %d: %w. Start the relay as that user", model.RelayUser, err)
			}
			r, err := proxyproto.Listen(config)
			if err != nil {
				return err
			}
			return r.Run(cmd.Context())
		},
	}

	command.Flags().IntVar(&config.MaxConnections, "max-connections", 65536, "maximum number of connections for all Services together. "+
		"One Service can use half of them, and one namespace two thirds. Every 16 KiB of data that is buffered for a slow client or backend "+
		"also counts as one connection")
	command.Flags().DurationVar(&config.DrainTimeout, "drain-timeout", 25*time.Second,
		"how long the relay keeps serving open connections after SIGTERM")
	return command
}

// switchToRelayUser drops root privileges. The relay has to do that itself, because systemd cannot start a program as a
// user ID that has no account.
func switchToRelayUser() error {
	if os.Geteuid() != 0 {
		return nil
	}
	return errors.Join(syscall.Setgroups(nil), syscall.Setgid(model.RelayUser), syscall.Setuid(model.RelayUser))
}
