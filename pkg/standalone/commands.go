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

// CheckCommands returns an error for each host check or notify command that is unsafe or cannot run on this host. It
// also returns an error if the configuration file has commands and other users can write to it. If the file does not
// list this host, there are no commands to check.
func (c *Content) CheckCommands() error { return c.checkCommandsBeyond(&lbyaml.HostFile{}) }

// CheckPermissions returns an error if the configuration file has commands for this host, and other users can write to
// the file. This is the only problem with commands that stops fairlead-lb from starting. An unsafe or missing script
// does not stop it, and only fails when it is run. Otherwise, wrong permissions on one script would take all VIPs from
// the host.
func (c *Content) CheckPermissions() error { return c.checkCommandsBeyond(c.HostFile) }

// checkCommandsBeyond is like CheckCommands, but skips the commands that also appear in the argument known. A reload
// passes the running configuration as known. So the reload rejects a newly misspelled program, which would fail on all
// hosts, but a script that was already broken does not block other changes.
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

// CheckScripts finds this host's scripts that try to trigger a failover by stopping keepalived, which does not move a
// VIP of fairlead-lb. It returns a note for each such script. If it is certain that failover would not work, it also
// returns a failure.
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
