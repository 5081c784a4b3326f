//go:build !linux

package tick

// RelaxTimers does nothing, because only Linux has a timer slack.
func RelaxTimers() {}
