package healthcheck

import (
	"bytes"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/fairlead/fairlead/pkg/model"
)

// flood is the data that a hostile backend repeats.
var flood = bytes.Repeat([]byte("A"), 64<<10)

// hostile answers each connection with a beginning and then repeats a part until size bytes are
// sent.
func hostile(t *testing.T, beginning string, part []byte, size int) net.Listener {
	listener := listen(t, "127.0.0.1:0")
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, err := io.WriteString(conn, beginning)
				for sent := 0; err == nil && sent < size; sent += len(part) {
					_, err = conn.Write(part)
				}
			}()
		}
	}()
	return listener
}

// hostileGRPC answers calls with a failure that has a long message.
func hostileGRPC(t *testing.T) net.Listener {
	message := strings.Repeat("A", 8<<10)
	server := httptest.NewUnstartedServer(
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Grpc-Status", "14")
			w.Header().Set("Grpc-Message", message)
		}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener
}

// TestHostileBackendCannotExhaustMemory checks many backends that send as much data as they can.
func TestHostileBackendCannotExhaustMemory(t *testing.T) {
	var logged bytes.Buffer
	log.SetOutput(&logged)
	t.Cleanup(func() {
		log.SetOutput(os.Stderr)
		if logged.Len() > 0 {
			t.Errorf("net/http logged %d bytes that a backend sent", logged.Len())
		}
	})
	const targets, endless = 40, 1 << 30
	// perCheck bounds the memory of a check. Without a bound on headers, a status line can take 25 MB.
	const perCheck = 600 << 10
	get := model.Check{Type: model.CheckHTTP, Codes: statusCodes(200, 200)}
	search := get
	search.Body = "ready"
	header := bytes.Repeat([]byte("X-Header: AAAAAAAAAAAAAAAA\r\n"), 1<<10)
	for name, test := range map[string]struct {
		listener net.Listener
		check    model.Check
	}{
		"a status line of 9 MB": {hostile(t, "HTTP/1.1 500 ", flood, 9<<20), get},
		"headers without end":   {hostile(t, "HTTP/1.1 200 OK\r\n", header, endless), get},
		"interim responses without end": {hostile(t, "", []byte("HTTP/1.1 103 Early Hints\r\n\r\n"),
			endless), get},
		"a body without end": {hostile(t, "HTTP/1.1 500 AAAA\r\n\r\n", flood, endless), get},
		"an endless body with a search": {hostile(t, "HTTP/1.1 200 OK\r\n\r\n", flood, endless),
			search},
		"a greeting instead of HTTP": {hostile(t, "SSH-2.0-AAAA\r\n", flood, 9<<20), get},
		"a long gRPC status message": {hostileGRPC(t), model.Check{Type: model.CheckGRPC}},
	} {
		t.Run(name, func(t *testing.T) {
			var news sync.WaitGroup
			news.Add(targets)
			checker := New(Config{Notify: news.Done})
			wanted := map[model.Target]bool{}
			for i := range targets {
				check := test.check
				check.Path, check.Interval, check.Timeout, check.Fall = "/", time.Hour, patience,
					i+1
				wanted[model.Target{Addr: addrOf(t, test.listener), Check: check}] = true
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			ctx, cancel := context.WithCancel(t.Context())
			var work sync.WaitGroup
			work.Go(func() { checker.Run(ctx) })
			checker.Change(wanted)
			news.Wait()
			cancel()
			work.Wait()
			runtime.ReadMemStats(&after)
			if took := (after.TotalAlloc - before.TotalAlloc) / targets; took > perCheck {
				t.Errorf("a check allocated %d bytes, want at most %d", took, perCheck)
			}
			for target := range wanted {
				reason := checker.Verdict(target).Reason
				if reason == "" || utf8.RuneCountInString(reason) > maxReason ||
					strings.Contains(reason, "AAAA") {
					t.Fatalf("the reason is %q, want a short reason without the backend's text",
						reason)
				}
			}
		})
	}
}

func TestFailureReasonIsShortAndPrintable(t *testing.T) {
	got := shortErrorText(responseError("status\n\x1b[31m" + strings.Repeat("é", 500)))
	if utf8.RuneCountInString(got) != maxReason || !strings.HasPrefix(got, `status; \u001b[31mé`) {
		t.Errorf("the reason is %q", got)
	}
}

func TestLocalErrorsAreNoBackendFailures(t *testing.T) {
	for _, errno := range localErrnos {
		err := describeFailure(t.Context(), target(80), "TCP connect", &net.OpError{Op: "dial", Err: errno})
		wantError(t, err, ErrNotMade.Error()+": "+errno.Error())
	}
	if err := describeFailure(t.Context(), target(80), "TCP connect",
		syscall.ECONNREFUSED); err.Error() != "TCP connect: connection refused" {
		t.Errorf("a backend that refuses: %v", err)
	}
}
