// Package conflict detects address conflicts (duplicate IP addresses): a VIP whose address another host already
// uses. It sends ARP and NDP probes before a VIP is served (RFC 5227, RFC 4862), and reports the other host.
//
// LANDetector is for VIPs that one holder announces on the LAN, and BGPDetector for VIPs that many nodes announce
// by BGP.
package conflict

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Config configures both detectors.
type Config struct {
	Node      string
	Wording   reason.Wording
	Announcer datapath.Announcer
	Recorder  Recorder
	// Found counts the conflicting hosts.
	Found prometheus.Counter
	// Notify requests a reconcile. It must not block.
	Notify func()

	// Only LANDetector uses the fields below.
	Addresses datapath.Addresses
	// Holders returns the current and the previous holder of a VIP. Status returns the state of the election.
	Holders func(vip string) []string
	Status  func() election.Status
}

// Recorder records Kubernetes events, like client-go's record.EventRecorder.
type Recorder interface {
	Event(object runtime.Object, kind, reason, message string)
}
