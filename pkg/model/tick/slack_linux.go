package tick

import (
	"syscall"
	"time"
)

// timerSlack is how late the kernel may end a sleep. It covers the work of a tick, and is small beside the
// time after which a peer is silent.
const timerSlack = 5 * time.Millisecond

// RelaxTimers lets the kernel combine the wake-ups of this process (PR_SET_TIMERSLACK in prctl(2)). Otherwise the monitor
// thread of Go's runtime wakes every 70 µs while the process works, which makes three quarters of an idle speaker's
// wake-ups. Packets still wake the process at once.
func RelaxTimers() {
	// New threads inherit the value. The call fails in a program with cgo, which then only wakes more often.
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}
