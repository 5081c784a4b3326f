package reason

// HostCheckFails is reported by fairlead-lb if the host that holds a VIP fails a check of its own server or script.
var HostCheckFails = &Reason{Code: "HostCheckFails", Effect: "may be unreachable", Sentence: "%s",
	Remedy: "fix the server or script whose check is failing"}

// ListenWhereChecked is the remedy of HostCheckFails for a check that connects to a server.
var ListenWhereChecked = &Reason{Remedy: "make sure that the server is running, and listens on the address that the check connects to. " +
	"If it binds only the VIP, let it listen on all addresses. To keep binding the VIP, also bind the checked address, and set the " +
	"sysctl net.ipv4.ip_nonlocal_bind=1 (or net.ipv6.ip_nonlocal_bind=1), so that the server can start on a standby"}

// NoHostPasses is reported by fairlead-lb if requireHostChecks leaves a VIP without a holder. The arguments are a host
// and its failing check.
var NoHostPasses = &Reason{Code: HostCheckFails.Code, Effect: silent,
	Sentence: "no host passes the checks that requireHostChecks demands. On host %s, %s",
	Remedy:   "start or repair the checked server on one host. If only the holder may run it, change the check so that it passes on a standby"}

// StartsOnlyOnMaster is the remedy of NoHostPasses for a VIP with notify commands, which may be what starts the server.
var StartsOnlyOnMaster = &Reason{Remedy: "if a notify command starts the checked server, change the check so that it passes on a standby, " +
	"because notify commands run for MASTER only after the check has passed. Otherwise start or repair the server on one host"}

// Reasons why a host of fairlead-lb could not hold a VIP. They do not name the VIP, so that one message serves many.
var (
	// CannotHold puts the name of a host in front of one of the other reasons.
	CannotHold = &Reason{Code: NoCandidate.Code, Effect: silent, Sentence: "host %s cannot hold the VIP, because %s", Remedy: "%s"}
	// The argument of Unlist names the field that lists the VIP's hosts.
	Unlist = &Reason{Remedy: "if that host is not meant to hold the VIP, list only the other hosts in %s"}

	NoIPv6       = &Reason{Sentence: "IPv6 is disabled (%[1]s is 1)", Remedy: "remove that setting from /etc/sysctl.d, and run sysctl -w %[1]s=0"}
	NoIPv6Kernel = &Reason{Sentence: "IPv6 is disabled in its kernel", Remedy: "remove ipv6.disable=1 from the kernel command line, and reboot"}
	// The argument of NotInVIPSubnet lists the host's interfaces.
	NotInVIPSubnet = &Reason{Sentence: "none of its interfaces is in the VIP's subnet (found %s)",
		Remedy: "correct the VIP's address if it is mistyped, or else the host's link and address in that subnet. " +
			"If the interface is not meant to have an address, specify it in the VIP's field \"interfaces\""}
	// AddInterface is the remedy of NoSuchInterface if another interface has the VIP's subnet.
	AddInterface = &Reason{Remedy: "add %s to the VIP's field \"interfaces\" in lb.yaml, because that interface is in the VIP's subnet"}
	// The arguments of OtherNetwork are the interface that the file names, and the one in the VIP's subnet.
	OtherNetwork = &Reason{Sentence: "its interface %[1]s is in another subnet than the VIP",
		Remedy: "add %[2]s to the VIP's field \"interfaces\" in lb.yaml, because that interface is in the VIP's subnet"}
	AlreadyConfigured = &Reason{Sentence: "another program on this host uses the address, or the address was left behind on lo",
		Remedy: "stop that program, for example keepalived. If the address is on lo, remove it with ip address del, and from the network configuration"}
	// The argument of RefusedAddress is the kernel's error, which may include a remedy.
	RefusedAddress = &Reason{Sentence: "its kernel refused the address at the last attempt. Error: %s",
		Remedy: "fix that error. Then restart fairlead-lb on that host, or move the VIP to it"}
	RefusedSetup = &Reason{Sentence: "it cannot set up the VIP in the kernel. Error: %s", Remedy: "fix that error. fairlead-lb keeps trying"}
	// UnreportedCause is for a host whose heartbeat does not have the cause.
	UnreportedCause = &Reason{Sentence: "it reports a failure without a cause",
		Remedy: "check that the VIP's interface is up on that host and in the VIP's subnet, and that no other program there has the address"}
)

// Problems of a VIP of fairlead-lb that has more than one holder.
var (
	// The arguments of SeveralHolders are the hosts and the UDP port.
	SeveralHolders = &Reason{Code: "SeveralHolders", Sentence: "hosts %s hold the VIP at the same time",
		Remedy: "open UDP port %d in both directions between the hosts, and check that the link of each host receives packets"}
	// MayBeUnheardHost is the remedy of an address conflict while a listed host has never sent a heartbeat.
	MayBeUnheardHost = &Reason{Remedy: "if that machine is host %s, whose heartbeats have never arrived, open UDP port %d between the hosts, " +
		"and stop keepalived on it. Otherwise remove the address from that machine, or use another address for the VIP"}
)

// Items of "fairlead-lb check", as "status" and "test" show them. Use them with Quoting.
var (
	FailedCheck    = &Reason{Code: "FailedCheck"}
	DoubtfulCheck  = &Reason{Code: FailedCheck.Code, Severity: Note}
	RouterBetween  = &Reason{Code: "RouterBetweenHosts"}
	OnlyForTheHost = &Reason{Code: MuteServer.Code, Severity: Note, Sentence: OpenPortBoundElsewhere.Sentence, Remedy: OpenPortBoundElsewhere.Remedy}
)
