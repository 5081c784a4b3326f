package v1alpha1

import "slices"

// ProxyProtocol is a version of the PROXY protocol of HAProxy. A header before the first byte of a TCP
// connection tells the backend the addresses and ports of client and VIP.
//
// +kubebuilder:validation:Enum=v1;v2
type ProxyProtocol string

// The versions.
const (
	// ProxyV1 has a line of text as its header.
	ProxyV1 ProxyProtocol = "v1"
	// ProxyV2 has a binary header.
	ProxyV2 ProxyProtocol = "v2"
)

// OnlyWithHeader is the last of the sourceRanges of a frontend that needs a header. Stored VIPs may have
// only this entry and no proxyProtocol. Their ports must stay closed, or clients could write their own header.
const OnlyWithHeader = "only-with-proxy-protocol"

// NeedsHeader reports whether the backends must get no connection without a header.
func (f *Frontend) NeedsHeader() bool {
	return f.ProxyProtocol != "" || slices.Contains(f.SourceRanges, OnlyWithHeader)
}

// ClientRanges returns the sourceRanges without OnlyWithHeader.
func (f *Frontend) ClientRanges() []string {
	if last := len(f.SourceRanges) - 1; last >= 0 && f.SourceRanges[last] == OnlyWithHeader {
		return f.SourceRanges[:last:last]
	}
	return f.SourceRanges
}
