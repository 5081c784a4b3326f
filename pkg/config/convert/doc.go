// Package convert migrates the configuration of other load balancers to Fairlead: MetalLB, kube-vip, Cilium, PureLB,
// inwinSTACK and kube-keepalived-vip. Address pools become VIPPools, BGP neighbors become BGPPeers, reserved addresses
// become VIPs, and the address map of kube-keepalived-vip becomes the ConfigMap that Fairlead reads.
//
// The package does no I/O: it takes text, and returns objects and notes. Each source load balancer has its own files.
// They read the input through a tree of YAML nodes (type node), which records which fields were used. Every unused
// field gets a note, including fields that a later version of the load balancer adds.
//
// A restriction is never dropped silently. If it has no exact equivalent, the result is more restrictive or omits the
// object. Where Fairlead cannot be as restrictive, a note says what it allows in addition. Converted pools may share
// addresses, and a note reports the overlap.
package convert
