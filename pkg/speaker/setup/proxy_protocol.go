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
		Short: "Writes the headers of the PROXY protocol for the ports that ask for them; runs beside the load " +
			"balancer as user 7477, on the TCP ports 7477 and 7478",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			klog.FromContext(cmd.Context()).Info("Starting the relay", "version", version.String())
			if config.MaxConnections < 2 {
				return fmt.Errorf("--max-connections=%d: set it to 2 or more, for example 65536", config.MaxConnections)
			}
			if config.DrainTimeout < 0 {
				return fmt.Errorf("--drain-timeout=%v: set it to 0 or more, for example 25s", config.DrainTimeout)
			}
			if err := switchToRelayUser(); err != nil {
				return fmt.Errorf("change to user %d: %w: start the relay as that user", model.RelayUser, err)
			}
			r, err := proxyproto.Listen(config)
			if err != nil {
				return err
			}
			return r.Run(cmd.Context())
		},
	}
	command.Flags().IntVar(&config.MaxConnections, "max-connections", 65536, "connections of all Services together, "+
		"of which one Service gets half at most, and one namespace two thirds; "+
		"each 16 KiB that wait for a slow peer count as a further connection")
	command.Flags().DurationVar(&config.DrainTimeout, "drain-timeout", 25*time.Second,
		"time for which the relay serves its open connections after the signal TERM")
	return command
}

// switchToRelayUser gives up the rights of root. systemd starts no program as a user without a name.
func switchToRelayUser() error {
	if os.Geteuid() != 0 {
		return nil
	}
	return errors.Join(syscall.Setgroups(nil), syscall.Setgid(model.RelayUser), syscall.Setuid(model.RelayUser))
}
