package reason

// Reasons why the node selector of a manually created VIP object excludes a node. They need their own remedy, because
// editing the pool does not change that selector.
var (
	UnselectedByVIP = &Reason{Code: Unselected.Code, Sentence: "spec.nodeSelector of the VIP object does not match the node's labels",
		Remedy: "correct the selector with kubectl edit vips.fairlead.dev, or label the nodes that should announce the VIP"}
	BadVIPSelector = &Reason{Code: BadSelector.Code, Sentence: "spec.nodeSelector of the VIP object is invalid (%v)",
		Remedy: "correct the selector with kubectl edit vips.fairlead.dev"}
)
