package reason

// HostCheckFails is only for fairlead-lb: the holder of a VIP fails a check of its own server.
var HostCheckFails = &Reason{Code: "HostCheckFails", Effect: "may be unreachable", Sentence: "%s",
	Remedy: "fix the server or script whose check is failing. To see the checks of all hosts, run: fairlead-lb status"}
