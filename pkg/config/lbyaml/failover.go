package lbyaml

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// Failover holds the settings that move a VIP away from a running host, and the commands to run when the VIP moves. It
// corresponds to keepalived's vrrp_instance.
type Failover struct {
	// Priorities maps the first address of a host to the host's priority, if one is set. The highest is preferred.
	Priorities map[netip.Addr]int
	// Preempt is true if a host with a higher priority takes the VIP from the current holder. It does so once it has
	// been the preferred host for PreemptDelay.
	Preempt      bool
	PreemptDelay time.Duration
	Checks       []HostCheck
	Notify       []Notification
	// RequireChecks is true if a host may neither take nor keep the VIP while it fails a check that has no weight. The
	// tag omitempty is needed because hosts compare a hash of this JSON: a file that does not set the field must have
	// the same hash as in older releases, which lack the field.
	RequireChecks bool `json:",omitempty"`
}

// fileFailover holds the fields of a VIP in lb.yaml from which its Failover is built.
type fileFailover struct {
	Priorities          map[string]int     `json:"priorities"`
	Preempt             bool               `json:"preempt"`
	PreemptDelaySeconds int32              `json:"preemptDelaySeconds"`
	HostChecks          []fileHostCheck    `json:"hostChecks"`
	RequireHostChecks   bool               `json:"requireHostChecks"`
	Notify              []fileNotification `json:"notify"`
}

// usedFields returns the names of the fields that have a value.
func (f fileFailover) usedFields() []string {
	used := map[string]bool{
		"priorities": len(f.Priorities) > 0, "preempt": f.Preempt, "preemptDelaySeconds": f.PreemptDelaySeconds > 0,
		"hostChecks": len(f.HostChecks) > 0, "requireHostChecks": f.RequireHostChecks, "notify": len(f.Notify) > 0,
	}
	maps.DeleteFunc(used, func(_ string, isUsed bool) bool { return !isUsed })
	return slices.Sorted(maps.Keys(used))
}

// addFailoverFields extends the schema of a VIP. The limits are those of keepalived.conf(5).
func addFailoverFields(vip, healthCheck *schema) {
	maps.Copy(vip.Properties, map[string]*schema{
		"priorities":          {Type: "object", AdditionalProperties: wholeNumber(1, 255)},
		"preempt":             {Type: "boolean"},
		"preemptDelaySeconds": wholeNumber(0, 1000),
		"requireHostChecks":   {Type: "boolean"},
		"movesWith":           {Type: "string"},
		"hostChecks":          {Type: "array", Items: hostCheckSchema(healthCheck), MaxItems: new(maxCommands)},
		"notify":              {Type: "array", Items: notificationSchema(), MaxItems: new(maxCommands)},
	})
}

func wholeNumber(minimum, maximum float64) *schema {
	return &schema{Type: "integer", Minimum: &minimum, Maximum: &maximum}
}

func seconds(count int32) time.Duration { return time.Duration(count) * time.Second }

// These are the default, the minimum and the maximum of the field failoverTimeout in lb.yaml.
const (
	DefaultFailoverTimeout = 500 * time.Millisecond
	MinFailoverTimeout     = 150 * time.Millisecond
	MaxFailoverTimeout     = time.Minute
)

// parseFailoverTimeout parses failoverTimeout. It returns 0 for the default value, so that setting the default
// explicitly gives the same HostFile as omitting the field.
func (p *Problems) parseFailoverTimeout(text string) time.Duration {
	timeout, err := time.ParseDuration(text)
	if text == "" || timeout == DefaultFailoverTimeout {
		return 0
	}
	if err != nil || timeout < MinFailoverTimeout || timeout > MaxFailoverTimeout {
		p.Add("failoverTimeout", "%s is not a valid timeout. Use a duration from 150ms to 60s, including the unit", excerpt(text))
	}
	return timeout
}

// parseVIPAddress parses a VIP's address with an optional prefix length, and returns the address and its subnet. The
// subnet is the zero Prefix if there is no prefix length, or if it is /32 or /128.
func (p *Problems) parseVIPAddress(path, text string) (netip.Addr, netip.Prefix) {
	address, _, hasLength := strings.Cut(text, "/")
	addr := p.parseAddress(path, address)
	if !hasLength || !addr.IsValid() {
		return addr, netip.Prefix{}
	}
	network, err := netip.ParsePrefix(text)
	if err != nil || network.Bits() == 0 {
		p.Add(path, "%s has an invalid prefix length. Use a length from 1 to %d, or omit it", excerpt(text), addr.BitLen())
	}
	if network.IsSingleIP() {
		return addr, netip.Prefix{}
	}
	return addr, network.Masked()
}

// addFailovers parses the failover settings and movesWith of all VIPs. f.Order, which lists the hosts of each VIP by
// preference, must be filled in first, because a VIP with movesWith copies that list from the VIP that it follows.
func (f *HostFile) addFailovers(p *Problems, vips []fileVIP) {
	byAddr := map[netip.Addr]*fileVIP{}
	for i := range vips {
		byAddr[vips[i].addr] = &vips[i]
	}

	for _, vip := range vips {
		fields := vip.usedFields()
		if vip.MovesWith != "" {
			fields = append(fields, "movesWith")
		}

		switch {
		case len(fields) == 0 || !vip.addr.IsValid():
		case slices.Contains(vip.Announce, v1alpha1.AnnounceBGP):
			p.Add(vip.path+"."+fields[0], "this field only applies to Layer 2 VIPs, but %s is announced over BGP by every host. Remove the field. "+
				"To keep traffic away from hosts whose server is down, set backends.kind to Nodes and add a healthCheck", vip.addr)
		case vip.MovesWith != "":
			f.addFollower(p, vip, byAddr)
		default:
			f.Failovers[viprequest.VIPName(vip.addr)] = f.parseFailover(p, vip)
		}
	}
}

// addFollower validates and records a VIP that sets movesWith, and so is always held by the same host as another VIP.
func (f *HostFile) addFollower(p *Problems, vip fileVIP, byAddr map[netip.Addr]*fileVIP) {
	path := vip.path + ".movesWith"
	addr, _ := p.parseVIPAddress(path, vip.MovesWith)
	if !addr.IsValid() {
		return
	}

	fields := vip.usedFields()
	if len(vip.Hosts) > 0 {
		fields = append(fields, "hosts")
	}
	for _, field := range fields {
		p.Add(vip.path+"."+field, "this field cannot be set on %s, because that VIP follows another VIP (movesWith). "+
			"Set the field on VIP %s instead", vip.addr, addr)
	}

	switch leader := byAddr[addr]; {
	case leader == nil || addr == vip.addr:
		p.Add(path, "%s is not another VIP in this file. Set movesWith to the address of the VIP that this one should follow", addr)
	case leader.MovesWith != "":
		p.Add(path, "%s already follows another VIP, and movesWith cannot be chained. "+
			"Set movesWith to a VIP that does not follow another VIP", addr)
	case slices.Contains(leader.Announce, v1alpha1.AnnounceBGP):
		p.Add(path, "movesWith cannot refer to %s, because every host announces that VIP over BGP. Set movesWith to a Layer 2 VIP", addr)
	default:
		name := viprequest.VIPName(vip.addr)
		f.MovesWith[name] = viprequest.VIPName(addr)
		f.Order[name] = f.Order[viprequest.VIPName(addr)]
	}
}

func (f *HostFile) parseFailover(p *Problems, vip fileVIP) Failover {
	out := Failover{
		Priorities: f.parsePriorities(p, vip), Preempt: vip.Preempt, PreemptDelay: seconds(vip.PreemptDelaySeconds),
		RequireChecks: vip.RequireHostChecks,
	}

	if vip.RequireHostChecks && !slices.ContainsFunc(vip.HostChecks, func(c fileHostCheck) bool { return c.Weight == 0 }) {
		p.addNote(vip.path+".requireHostChecks", "this field has no effect, because it only applies to unweighted host checks, "+
			"and %s has none. Add an entry without a weight to \"hostChecks\"", vip.addr)
	}
	if vip.PreemptDelaySeconds > 0 && !vip.Preempt {
		p.addNote(vip.path+".preemptDelaySeconds", "this field has no effect unless \"preempt\" is true. "+
			"Set \"preempt\" to true, or remove this field")
	}

	for i, entry := range vip.HostChecks {
		path := indexPath(vip.path+".hostChecks", i)
		out.Checks = append(out.Checks, f.parseHostCheck(p, path, entry))
		if entry.Weight != 0 && !vip.Preempt {
			p.addNote(path+".weight", "%s will not move when this check fails, because a weighted check only moves a VIP if preemption is "+
				"enabled. Remove the check's weight, or set \"preempt\" to true", vip.addr)
		}
	}

	for i, entry := range vip.Notify {
		out.Notify = append(out.Notify, f.parseNotification(p, indexPath(vip.path+".notify", i), entry))
	}
	return out
}

func (f *HostFile) parsePriorities(p *Problems, vip fileVIP) map[netip.Addr]int {
	path := vip.path + ".priorities"
	priorities := map[netip.Addr]int{}
	for _, text := range slices.Sorted(maps.Keys(vip.Priorities)) {
		host := f.parseHostAddress(p, path, text)
		if len(host.Addresses) == 0 {
			continue
		}
		if priorities[host.Addresses[0]] != 0 {
			p.Add(path, "the host with address %s is listed twice. Remove the duplicate", text)
		}
		priorities[host.Addresses[0]] = vip.Priorities[text]
	}
	return priorities
}

// parseHostAddress returns the entry of the "hosts" list that has the given address. If there is none, it adds an error
// and returns a Host without addresses.
func (f *HostFile) parseHostAddress(p *Problems, path, text string) Host {
	addr := p.parseAddress(path, text)
	for _, host := range f.Hosts {
		if slices.Contains(host.Addresses, addr) {
			return host
		}
	}
	if addr.IsValid() {
		p.Add(path, "%s is not in the top-level \"hosts\" list. Correct the address, or add it to that list", addr)
	}
	return Host{}
}
