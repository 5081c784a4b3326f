package standalone

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/standalone/track"
)

// CheckCommands returns an error for each command that this host must not or cannot run, and one if others may write
// the file. A workstation runs no command.
func (c *Content) CheckCommands() error { return c.checkCommandsBeyond(&lbyaml.HostFile{}) }

// CheckPermissions returns an error if the file has commands for this host, and others may write it. Only that ends a
// start. A bad command fails only itself, or the mode of one script would take all VIPs from the host.
func (c *Content) CheckPermissions() error { return c.checkCommandsBeyond(c.HostFile) }

// checkCommandsBeyond is CheckCommands without the commands that another file has, too. So a reload refuses a misspelt
// program, which would fail on all hosts, and a script that is broken already blocks no other change.
func (c *Content) checkCommandsBeyond(known *lbyaml.HostFile) error {
	if len(c.Failovers) == 0 {
		return nil
	}
	own, err := localAddresses()
	if err != nil {
		return err
	}
	key := func(command lbyaml.Command) string { return fmt.Sprintf("%q %q", command.User, command.Args) }
	isKnown := map[string]bool{}
	for _, command := range track.Commands(known, own) {
		isKnown[key(command)] = true
	}
	commands := track.Commands(c.HostFile, own)
	added := slices.DeleteFunc(slices.Clone(commands), func(command lbyaml.Command) bool { return isKnown[key(command)] })
	return errors.Join(track.CheckFile(c.Path, commands), track.CheckCommands(added))
}

// CheckScripts finds the scripts of this host that run, but cannot have their intended effect. Each gets a note, and a
// certain failure also gets a finding.
func (c *Content) CheckScripts() (notes []string, failures []sysctl.Finding) {
	const remedy = "make the script exit with status 1 instead of stopping keepalived, and list it in \"hostChecks\" without a weight"
	own, _ := localAddresses() // CheckCommands reports the error
	for _, stop := range track.FindStops(c.HostFile, own) {
		notes = append(notes, stop.Script+" appears to stop keepalived, which does not move a VIP of fairlead-lb. To move the VIP, "+remedy)
		if stop.Certain {
			failures = append(failures, sysctl.Finding{
				What: "host checks", State: sysctl.NeedsYou, Why: "a check script must exit with a non-zero status to trigger a failover",
				Detail: stop.Script + " stops keepalived, so the VIP would stay on this host when the server fails", Remedy: remedy,
			})
		}
	}
	return notes, failures
}

func localAddresses() (own []netip.Addr, err error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			own = append(own, prefix.Addr())
		}
	}
	return own, nil
}
