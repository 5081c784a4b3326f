package model

// StopReason is the reason why a speaker is told to stop.
type StopReason int

// The reasons.
const (
	// StopUnknown may be either of the others.
	StopUnknown StopReason = iota
	// StopReplaced means that the node goes on, and gets a new speaker.
	StopReplaced
	// StopShutdown means that the node shuts down.
	StopShutdown
)
