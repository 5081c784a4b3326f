package reason

// HostCheckFails is only for fairlead-lb: the holder of a VIP fails a check of its own server.
var HostCheckFails = &Reason{Code: "HostCheckFails", Effect: "may not answer", Sentence: "%s",
	Remedy: "repair that server. fairlead-lb status has the checks of all hosts"}
