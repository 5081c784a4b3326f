package reason

// HostCheckFails is only for fairlead-lb: the holder of a VIP fails a check of its own server.
var HostCheckFails = &Reason{Code: "HostCheckFails", Effect: "may be unreachable", Sentence: "%s",
	Remedy: "repair the server that fails the check. To see the checks of all hosts, run: fairlead-lb status"}
