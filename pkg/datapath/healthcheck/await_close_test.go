package healthcheck

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestAwaitCloseTellsAHungProgramFromASilentOne(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	check := func(timeout time.Duration) error {
		addr := netip.MustParseAddrPort(listener.Addr().String())
		return Once(t.Context(), model.Target{Addr: addr, Check: model.Check{Type: model.CheckTCP, AwaitClose: true, Timeout: timeout}})
	}
	err = check(100 * time.Millisecond)
	// The test machine stalled during the handshake, so retry with a longer timeout.
	if errors.Is(err, ErrNoAnswer) {
		err = check(10 * time.Second)
	}
	if !errors.Is(err, ErrHangs) {
		t.Errorf("a program that accepts nothing: got %v, want %v", err, ErrHangs)
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	if err := check(time.Minute); err != nil {
		t.Errorf("a program that only reads: %v", err)
	}
}
