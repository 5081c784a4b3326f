package reason

// HostCheckFails is reported by fairlead-lb if the host that holds a VIP fails a check of its own server or script.
var HostCheckFails = &Reason{Code: "HostCheckFails", Effect: "may be unreachable", Sentence: "%s",
	Remedy: "fix the server or script whose check is failing"}

// ListenWhereChecked is the remedy of HostCheckFails for a check that connects to a server.
var ListenWhereChecked = &Reason{Remedy: "make sure that the server is running, and listens on the address that the check connects to. " +
	"If it binds only the VIP, let it listen on all addresses. To keep binding the VIP, also bind the checked address, and set the " +
	"sysctl net.ipv4.ip_nonlocal_bind=1 (or net.ipv6.ip_nonlocal_bind=1), so that the server can start on a standby"}
