package setup

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// thread simulates /proc/self/task for a process with one thread.
type thread struct {
	state    string
	call     int
	switches func() int64
}

func (t thread) Open(name string) (fs.File, error) {
	status := fmt.Sprintf("Name:\tspeaker\nState:\t%s\nvoluntary_ctxt_switches:\t%d\n", t.state, t.switches())
	return fstest.MapFS{
		"7/status":  {Data: []byte(status)},
		"7/syscall": {Data: fmt.Appendf(nil, "%d 0x3 0xc000\n", t.call)},
		"7/wchan":   {Data: []byte("ip_vs_genl_set_cmd")},
	}.Open(name)
}

func TestOnlyANetworkCallThatStaysBlockedEndsTheProgram(t *testing.T) {
	never := func() int64 { return 5 }
	often := func() int64 { return time.Now().Unix() / 45 }
	for name, test := range map[string]struct {
		thread
		ends bool
	}{
		"a request waits for a lock":      {thread{"D (disk sleep)", unix.SYS_SENDTO, never}, true},
		"each of many requests is slow":   {thread{"D (disk sleep)", unix.SYS_SENDTO, often}, false},
		"a thread waits for a packet":     {thread{"S (sleeping)", unix.SYS_RECVFROM, never}, false},
		"a file system does not go ahead": {thread{"D (disk sleep)", unix.SYS_READ, never}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 75*time.Second)
			defer cancel()
			err := runWatchdog(ctx, test.thread)
			if (err != nil) != test.ends || err != nil && !strings.Contains(err.Error(), "ip_vs_genl_set_cmd") {
				t.Errorf("%s: error %v, want one: %t", name, err, test.ends)
			}
		})
	}
}
