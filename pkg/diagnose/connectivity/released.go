package connectivity

import (
	"cmp"
	"strings"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// Older speakers (up to commit 6adc55a) do not set structured fields such as Call.Reply, and report the same
// information only in messages for the user. This file recovers the information from those messages. No other file of
// the package parses a message.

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

// causeAndRemedy returns the cause of a node's tunnel failure and the advice on how to fix it, which may be empty. An
// older speaker reports both in one text, which is split at the first ": ".
func causeAndRemedy(info election.Info, failure model.TunnelFailure) (cause, remedy string) {
	if info.OmitsProblems {
		cause, remedy, _ = strings.Cut(failure.Why, ": ")
		return cause, remedy
	}
	return cmp.Or(failure.Cause, failure.Why), failure.Remedy
}
