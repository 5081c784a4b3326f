package scenario

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// ProxyProtocolPort is where Nginx and HAProxy expect the PROXY protocol. They answer with their name, the client, and the
// address and port that the client asked for: "nginx 10.88.0.2 10.87.11.16 80".
const ProxyProtocolPort = 8443

// NginxLog is the file on its host in which Nginx notes the path and the client of each request.
const NginxLog = "/run/nginx-requests"

// RunInBackground runs a shell command with an input on a host. It ends with the test, or by stop, with SIGTERM.
func (s *Scenario) RunInBackground(t testing.TB, host, input, command string) (stop func()) {
	t.Helper()
	signals, ended := make(chan os.Signal, 1), make(chan error, 1)
	var out bytes.Buffer
	ctx, kill := context.WithCancel(context.Background())
	go func() {
		stdio := cluster.Stdio{In: strings.NewReader(input), Err: &out, Signals: signals}
		ended <- s.Exec(ctx, host, stdio, "sh", "-c", command)
	}()
	stop = sync.OnceFunc(func() {
		defer kill()
		defer time.AfterFunc(Timeout, kill).Stop()
		signals <- syscall.SIGTERM
		err := <-ended
		if ctx.Err() != nil {
			t.Errorf("%s on %s did not exit within %v after SIGTERM", command, host, Timeout)
		}
		if t.Failed() {
			t.Logf("%s on %s: %v\n%s", command, host, err, &out)
		}
	})
	t.Cleanup(stop)
	return stop
}

// Nginx runs Debian's nginx on a host: see ProxyProtocolPort.
func (s *Scenario) Nginx(t testing.TB, host string) {
	t.Helper()
	s.RunInBackground(t, host, fmt.Sprintf(`daemon off; master_process off; pid /run/nginx.pid; events {}
http {
  log_format short "$uri $proxy_protocol_addr"; access_log %s short;
  server {
    listen [::]:%d ipv6only=off proxy_protocol;
    return 200 "nginx $proxy_protocol_addr $proxy_protocol_server_addr $proxy_protocol_server_port\n";
  }
}`, NginxLog, ProxyProtocolPort), "cat > /run/nginx.conf && exec nginx -e stderr -c /run/nginx.conf")
}

// HAProxy runs Debian's haproxy on a host: see ProxyProtocolPort.
func (s *Scenario) HAProxy(t testing.TB, host string) {
	t.Helper()
	s.RunHAProxy(t, host, fmt.Sprintf(`frontend headers
  mode http
  bind :::%d v4v6 accept-proxy
  http-request return status 200 content-type text/plain lf-string "haproxy %%[src] %%[dst] %%[dst_port]\n"
`, ProxyProtocolPort))
}

// RunHAProxy runs haproxy with some sections of its configuration.
func (s *Scenario) RunHAProxy(t testing.TB, host, sections string) {
	t.Helper()
	s.RunInBackground(t, host, "global\n maxconn 1000\n maxpipes 200\ndefaults\n timeout connect 10s\n timeout client 1m\n timeout server 1m\n"+
		sections, "cat > /run/haproxy.cfg && exec haproxy -db -f /run/haproxy.cfg")
}

// AddRelays installs the relay as users do, until the end of the test. The test runs two directories below the top.
func (s *Scenario) AddRelays(t testing.TB) {
	t.Helper()
	kubectl := func(arguments ...string) {
		if out, err := exec.Command("kubectl", append(arguments, "-k", "../../manifests/relay")...).CombinedOutput(); err != nil {
			t.Fatalf("kubectl %v: %v\n%s", arguments, err, out)
		}
	}
	t.Cleanup(func() {
		kubectl("delete", "--ignore-not-found")
		Must(t, s.WaitForRelays(WithTimeout(context.Background(), t), 0))
	})
	kubectl("apply")
}

// WaitForRelays waits until the lab has a number of relays, in any state.
func (s *Scenario) WaitForRelays(ctx context.Context, want int) error {
	return Until(ctx, func() error {
		processes, err := s.Processes(ctx)
		relays := 0
		for _, process := range processes {
			if strings.HasPrefix(process.Name, "fairlead-relay-") {
				relays++
			}
		}
		if err == nil && relays != want {
			err = fmt.Errorf("the lab has %d relays, want %d", relays, want)
		}
		return err
	})
}
