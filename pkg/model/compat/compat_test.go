package compat

import (
	"math/bits"
	"testing"
)

const (
	forwardings = Masquerade | Transparent | DSR | ServiceProxy
	backends    = NodeBackends | StaticBackends
	schedulers  = SourceHash | OtherScheduler
	balancing   = forwardings | backends | schedulers
)

// works lists, for each setting, the earlier settings with which it can be combined without a rule in Table. That
// includes other values of the same field, which never occur together.
var works = map[Settings]Settings{
	Transparent:     forwardings,
	DSR:             forwardings,
	ServiceProxy:    forwardings,
	NodeBackends:    Masquerade | Transparent | DSR,
	StaticBackends:  Masquerade | DSR | NodeBackends,
	SourceHash:      Masquerade | DSR | backends,
	OtherScheduler:  Masquerade | DSR | backends | SourceHash,
	PortRange:       balancing &^ (ServiceProxy | NodeBackends),
	UDP:             balancing,
	Affinity:        DSR | backends | SourceHash | UDP,
	Local:           balancing | PortRange | UDP,
	SourceRanges:    balancing | PortRange | UDP | Affinity | Local,
	ProxyProtocol:   Masquerade | backends | OtherScheduler | UDP | Local | SourceRanges,
	LastResort:      balancing&^ServiceProxy | UDP | Affinity | Local | SourceRanges | ProxyProtocol,
	InternalTraffic: ServiceProxy | schedulers | UDP | Affinity | Local,
	Egress:          balancing&^Masquerade | PortRange | UDP | Affinity | SourceRanges | ProxyProtocol | LastResort | InternalTraffic,
	Gateway: balancing&^ServiceProxy | PortRange | UDP | Affinity | Local | SourceRanges | ProxyProtocol | LastResort |
		InternalTraffic | Egress,
	ECMP:      balancing | PortRange | UDP | Affinity | Local | SourceRanges | ProxyProtocol | LastResort | InternalTraffic | Egress | Gateway,
	Shared:    balancing | PortRange | UDP | Affinity | Local | SourceRanges | ProxyProtocol | LastResort | InternalTraffic | Gateway | ECMP,
	ConfigMap: balancing&^ServiceProxy | UDP | Affinity | Local | SourceRanges | ProxyProtocol | LastResort | Gateway | ECMP | Shared,
	Isolated: balancing&^(Transparent|DSR) | PortRange | UDP | Affinity | Local | SourceRanges | LastResort |
		Gateway | Shared | ConfigMap,
	NodePorts: All &^ (Affinity | Local), // the rules for NodeBackends apply
}

func TestEachPairIsJudged(t *testing.T) {
	for a := Settings(1); a < All; a <<= 1 {
		for b := Settings(1); b < a; b <<= 1 {
			hasRule := false
			for _, rule := range Table {
				hasRule = hasRule || rule.Setting&a != 0 && rule.With&b != 0 || rule.Setting&b != 0 && rule.With&a != 0
			}
			if hasRule == (works[a]&b != 0) {
				t.Errorf("settings number %d and %d need either a rule in Table or an entry in works", bits.Len(uint(a)), bits.Len(uint(b)))
			}
		}
	}
}
