package setup

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/proxyproto"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/version"
)

// RelayCommand returns the command that runs the relay for the PROXY protocol.
func RelayCommand() *cobra.Command {
	var config proxyproto.Config
	command := &cobra.Command{
		Use: "relay",
		Short: "Runs the relay that adds PROXY protocol headers for the ports that request them. It runs next to the load balancer " +
			"as user 7477, and listens on TCP ports 7477 and 7478",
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
