// Package leaseless is the failover of fairlead-lb. It elects the holder of each VIP without a Kubernetes API server,
// a job for which other programs use VRRP. The configuration file lists the hosts, and each host sends a heartbeat to
// the others by UDP ten times a second. In the comments, "the host" or "this host" is the host of an Elector, a peer is
// another host in the configuration file, and a probe is an ARP or NDP request.
//
// The rules:
//
//  1. Keep. A holder keeps its VIP without needing the consent of any other host.
//  2. Take. A host takes a VIP if no peer's heartbeat claims it, and no machine answers ARP or NDP for it. An answer
//     blocks the takeover indefinitely, with two exceptions. If it has the MAC address of the last holder, whose
//     heartbeats have been missing for 5 s, it may come from a switch, and a ping to the VIP decides. If the last
//     holder's process has exited, only its kernel is answering, so the host takes the VIP after a short wait.
//  3. Yield. If two hosts hold a VIP and receive each other's heartbeats, the less preferred one releases it at once.
//     If heartbeats arrive in only one direction, the host that receives them releases the VIP. But the claims of a
//     peer that receives no heartbeats, and has stopped answering ARP or NDP for its own address, are ignored.
//  4. Move. The holder names a successor, and serves the VIP until all neighbours have learned the successor. It does
//     so for a healthier peer, and with preemption for a preferred one: see preference.go.
//  5. Expire. VIPs are bound with a lifetime of 3 s, which is extended only while the elector keeps running. So the
//     kernel removes the VIPs of a killed or frozen process.
//
// A longer Settings.FailoverTimeout extends every wait for a silent holder, and the lifetime of the VIPs. A shorter one
// makes the hosts send heartbeats faster, and does not change the lifetime: see pace.go.
//
// There is no quorum, because the survivor of two hosts must be able to serve alone. If the LAN splits, each side has a
// holder, so a server that stores data needs its own fencing. In one case two hosts keep a VIP even after the split has
// healed: if a firewall has dropped all heartbeats between them since their processes started.
//
// The type state has the rules, without a socket, a lock or a clock. Elector connects a state to the peers and to the
// speaker. The package never touches the datapath.
//
// The file group.go keeps VIPs together on one host. carrier.go decides between two holders after a link has lost its
// carrier. role.go decides which role the notify commands of lb.yaml are told, and when. obstacles.go tells the
// peers why a host could not hold a VIP. timing.go has the durations.
package leaseless
