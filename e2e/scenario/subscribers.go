package scenario

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/subscribe"
)

// ForSubscribers adds the port of a publisher to a Service.
func ForSubscribers(service *corev1.Service) {
	service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{Name: "news", Port: subscribe.Port})
}

// Publisher runs lab publish on a host until the test ends. publish sends all its clients a message.
func (s *Scenario) Publisher(t testing.TB, host string) (publish func()) {
	t.Helper()
	in, lines := io.Pipe()
	s.startAndReadLine(t, host, in, "lab", "publish")
	t.Cleanup(func() { _ = lines.Close() })
	return func() { fmt.Fprintln(lines) }
}

// Subscribe opens connections from a host to each address, which only wait. fates waits until all of them have a message
// or an error, or until a deadline.
func (s *Scenario) Subscribe(
	t testing.TB, host string, each int, addresses ...netip.Addr,
) (fates func(deadline time.Time) map[netip.Addr]subscribe.Fates) {
	t.Helper()
	command := []string{"lab", "subscribe", "--connections", fmt.Sprint(each)}
	for _, addr := range addresses {
		command = append(command, addr.String())
	}
	out, stop := s.startAndReadLine(t, host, nil, command...)
	return func(deadline time.Time) (found map[netip.Addr]subscribe.Fates) {
		late := time.AfterFunc(time.Until(deadline), stop)
		defer late.Stop()
		Must(t, json.NewDecoder(out).Decode(&found))
		return found
	}
}

// startAndReadLine starts a command that ends with the test, and returns its output after the first line.
func (s *Scenario) startAndReadLine(t testing.TB, host string, in io.Reader, command ...string) (rest io.Reader, stop func()) {
	t.Helper()
	reader, writer := io.Pipe()
	signals, ended := make(chan os.Signal, 2), make(chan struct{})
	go func() {
		defer close(ended)
		var errs strings.Builder
		err := s.Exec(context.Background(), host, cluster.Stdio{In: in, Out: writer, Err: &errs, Signals: signals}, command...)
		writer.CloseWithError(fmt.Errorf("%s on %s ended: %w: %s", command[:2], host, err, &errs))
	}()
	stop = func() { signals <- syscall.SIGTERM }
	t.Cleanup(func() {
		stop()
		_ = reader.Close()
		<-ended
	})
	out := bufio.NewReader(reader)
	_, err := out.ReadString('\n')
	Must(t, err)
	return out, stop
}
