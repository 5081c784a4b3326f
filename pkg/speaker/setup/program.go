package setup

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/signal"
	"syscall"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker"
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
		AnswersProbes: isolated,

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
