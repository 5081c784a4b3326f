package setup

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The kernel works on a netlink request inside the system call that sends it, and may wait for a lock or for
// modprobe there. No timeout of a socket ends that wait. The end of the process ends some deadlocks, frees the
// VIPs for other nodes, and shows the fault as a restart.
const (
	threadCheckEvery = 10 * time.Second
	// maxBlockedSamples is how often in a row a thread must be found blocked, after the first time: for a minute.
	maxBlockedSamples = 6
)

// networkSyscalls are the system calls that may wait for the kernel's network code. A wait for a disk does not
// count, because a new process would need the disk, too.
var networkSyscalls = []int{
	unix.SYS_SENDTO, unix.SYS_SENDMSG, unix.SYS_RECVFROM, unix.SYS_RECVMSG, unix.SYS_SOCKET, unix.SYS_BIND,
	unix.SYS_SETSOCKOPT, unix.SYS_UNSHARE,
}

// threadWait is one wait of a thread. A thread that ran in between has another count of context switches.
type threadWait struct{ thread, contextSwitches string }

// runWatchdog returns an error when a thread is blocked in the kernel for good, and nil when the context
// ends. tasks is /proc/self/task (proc(5)).
func runWatchdog(ctx context.Context, tasks fs.FS) error {
	ticker := time.NewTicker(threadCheckEvery)
	defer ticker.Stop()
	samples := map[threadWait]int{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		before := samples
		samples = map[threadWait]int{}
		for _, w := range blockedThreads(tasks) {
			samples[w] = before[w] + 1
			if samples[w] > maxBlockedSamples {
				function, _ := fs.ReadFile(tasks, w.thread+"/wchan") // only for the message
				return fmt.Errorf("exiting because a system call has been blocked in the kernel for %v (function %q). Check dmesg "+
					"for the task that holds the lock, and reboot the node if this happens again", maxBlockedSamples*threadCheckEvery, function)
			}
		}
	}
}

// blockedThreads lists the threads that sleep uninterruptibly in one of the networkSyscalls.
func blockedThreads(tasks fs.FS) (waits []threadWait) {
	threads, _ := fs.ReadDir(tasks, ".") // without procfs nothing is watched
	for _, thread := range threads {
		status, _ := fs.ReadFile(tasks, thread.Name()+"/status") // the thread may have ended
		if !strings.Contains(string(status), "\nState:\tD") {
			continue
		}
		call, _ := fs.ReadFile(tasks, thread.Name()+"/syscall")
		first, _, _ := strings.Cut(string(call), " ")
		number, err := strconv.Atoi(first)
		if err != nil || !slices.Contains(networkSyscalls, number) {
			continue
		}
		_, switches, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
		waits = append(waits, threadWait{thread.Name(), switches})
	}
	return waits
}
