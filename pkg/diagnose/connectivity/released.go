package connectivity

import (
	"cmp"
	"strings"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// Speakers up to commit 6adc55a do not set the structured fields, and report these facts only as text. This file
// recovers the facts from that text. No other file of the package parses a message.

func (c Call) reply() Reply    { return cmp.Or(c.Reply, releasedReply(c.Detail)) }
func (b Backend) reply() Reply { return cmp.Or(b.Reply, releasedReply(b.Detail)) }

func releasedReply(detail string) Reply {
	switch {
	case strings.HasPrefix(detail, answersRequest):
		return HTTPResponse
	case detail == repliesDetail:
		return Datagram
	case detail == quietDetail:
		return NoDatagram
	}
	return ""
}

// skipsNetfilter reports whether a node's network plugin bypasses netfilter, so that forwarding mode Transparent cannot
// work there.
func skipsNetfilter(info election.Info) bool {
	return info.Cilium.MaySkipNetfilter() || info.OmitsProblems && strings.HasPrefix(info.TunnelError, "network plugin Cilium sends")
}

// causeAndRemedy returns the parts of a node's tunnel failure. The remedy may be empty.
func causeAndRemedy(info election.Info, failure model.TunnelFailure) (cause, remedy string) {
	if info.OmitsProblems {
		cause, remedy, _ = strings.Cut(failure.Why, ": ")
		return cause, remedy
	}
	return cmp.Or(failure.Cause, failure.Why), failure.Remedy
}
