package standalone

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
)

const working = `hosts: [192.0.2.1]
bgp:
- localASN: 64512
  addresses: [192.0.2.254]
  password: secret
vips:
- address: 198.51.100.1
  announce: [BGP]
  frontends:
  - port: 80
    backends: {addresses: [192.0.2.20, 192.0.2.21]}
    sourceRanges: [10.0.0.0/8]
- address: 192.0.2.100
`

// missing stands for a file that does not exist.
const missing = "missing"

// reloaded starts a Reloader with the file before, and returns the first new content that it applies, or nil if it
// keeps the old file. Each read of the file returns the next of the texts, and the last one repeats.
func reloaded(t *testing.T, before string, texts ...string) *Content {
	t.Helper()
	next := func(string) ([]byte, error) {
		text := texts[0]
		texts = texts[min(1, len(texts)-1):]
		if text == missing {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}
	var used *Content
	r := NewReloader(read(t, before), func(_ context.Context, c *Content) error {
		used = c
		return nil
	})
	r.read = next
	if err := r.reload(t.Context()); (err == nil) != (used != nil) || !errors.Is(r.Err(), err) {
		t.Errorf("the reload returns %v and records %v, but the host uses %+v", err, r.Err(), used)
	}
	return used
}

func TestAMistakeInTheFileRemovesNothing(t *testing.T) {
	replace := func(old, text string) string { return strings.Replace(working, old, text, 1) }
	for name, text := range map[string]string{
		"no file":                      missing,
		"an empty file":                "",
		"only the hosts":               "hosts: [192.0.2.1]\n",
		"an end within a list":         strings.Split(working, "192.0.2.21")[0],
		"one bad VIP":                  replace("192.0.2.100", "192.0.2.1000"),
		"a bad backend":                replace("192.0.2.21", "192.0.2,21"),
		"a bad source range":           replace("10.0.0.0/8", "10.0.0/8"),
		"a bad router":                 replace("192.0.2.254", "192.0.2.354"),
		"a wrong address of the host":  replace("[192.0.2.1]", "[192.0.2.11]"),
		"a misspelt bgp":               replace("bgp:", "bpg:"),
		"a misspelt sourceRanges":      replace("sourceRanges", "sourceRange"),
		"sourceRanges one level up":    replace("    sourceRanges", "  sourceRanges"),
		"a VIP without its dash":       replace("- address: 192.0.2.100", "  address: 192.0.2.100"),
		"a password that is a tag":     replace("secret", "!secret"),
		"a password that is an anchor": replace("secret", "&secret"),
		"a password that is a comment": replace("secret", "#secret"),
		"a password that is too long":  replace("secret", strings.Repeat("x", 81)),
		"ipvs inside kube_lock": "instances:\n- vip: {vip: 192.0.2.100, peer: [192.0.2.1]}\n" +
			"  kube_lock:\n    kubecfgs: []\n    ipvs: {ips: [192.0.2.20], ports: [{port: 80}]}\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if content := reloaded(t, working, text); content != nil {
				t.Errorf("the host uses the file, with %d VIPs and %d routers", len(content.VIPs), len(content.Peers))
			}
		})
	}
}

func TestAFileIsNotUsedWhileItIsBeingWritten(t *testing.T) {
	half := strings.Split(working, "    sourceRanges")[0]
	if content := reloaded(t, working, half, working); content == nil || content.Digest != read(t, working).Digest {
		t.Errorf("the host uses %+v, want the whole file", content)
	}
}

func TestAReloadMakesDeliberateChanges(t *testing.T) {
	twoHosts := strings.Replace(working, "[192.0.2.1]", "[192.0.2.1, 192.0.2.2]", 1)
	for name, text := range map[string]string{
		"a host less":          working,
		"a VIP less":           strings.TrimSuffix(twoHosts, "- address: 192.0.2.100\n"),
		"no password":          strings.Replace(twoHosts, "secret", "# none", 1),
		"a password in quotes": strings.Replace(twoHosts, "secret", `"!#&secret"`, 1),
	} {
		if content := reloaded(t, twoHosts, text); content == nil || content.Digest != read(t, text).Digest {
			t.Errorf("%s: the host uses %+v", name, content)
		}
	}
}

func TestReloadReturnsTheVerdictOnTheWholeFile(t *testing.T) {
	running := read(t, working)
	r := NewReloader(running, func(_ context.Context, c *Content) error {
		if len(c.Hosts) > 1 {
			return errors.New("a module is missing")
		}
		return nil
	})
	go r.Run(t.Context(), nil)
	dir := serveControl(t, Control{Reload: r.Reload})
	for _, step := range []struct{ hosts, want string }{
		{"[192.0.2.1, 203.0.113.2]", "a module is missing"},
		{"[203.0.113.2]", "contains neither this host"}, // only the rejected file had this host
		{"[192.0.2.1]", "<nil>"},
	} {
		write(t, running.Path, strings.Replace(working, "[192.0.2.1]", step.hosts, 1))
		err := AskReload(t.Context(), dir)
		if !strings.Contains(fmt.Sprint(err), step.want) || !strings.Contains(fmt.Sprint(r.Err()), step.want) {
			t.Errorf("with the hosts %s, the reload returns %v and records %v, want %s", step.hosts, err, r.Err(), step.want)
		}
	}
}
