package tick

import (
	"syscall"
	"time"
)

// timerSlack is how much later than requested the kernel may wake up a sleeping thread. If it is shorter than the work
// of one tick, the process wakes up more often. It must stay far below the keepalive timeout, or late wake-ups could
// make a peer look dead.
const timerSlack = 5 * time.Millisecond

// RelaxTimers lets the kernel coalesce the timer wake-ups of this process (PR_SET_TIMERSLACK in prctl(2)). Otherwise
// the Go runtime's sysmon thread wakes up every 70 µs while the process is busy, which accounts for three quarters of
// an idle speaker's wake-ups. Incoming packets still wake the process immediately.
func RelaxTimers() {
	// New threads inherit the value. Ignore the error: the call fails in a program that uses cgo, which then merely
	// wakes up more often.
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}
