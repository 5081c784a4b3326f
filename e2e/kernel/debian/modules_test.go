package debian

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

const (
	speaker  = "../../../bin/fairlead-speaker"
	balancer = "../../../bin/fairlead-lb"
	// patience is generous, because the guest is slow.
	patience = 3 * time.Minute
)

// TestModules begins with a kernel that has loaded no module of the datapath. Each step needs the ones before.
func TestModules(t *testing.T) {
	parameters, _ := os.ReadFile("/proc/cmdline")
	if !bytes.Contains(parameters, []byte("lab_kernel=")) {
		t.Skip("needs a new guest with a kernel of Debian: run make test-debian-kernels")
	}
	shell(t, "ip address add 192.0.2.1/32 dev lo")
	_ = t.Run("check loads nothing", checkLoadsNothing) &&
		t.Run("a missing module is named", missingModuleIsNamed) &&
		t.Run("only a frontend loads IPVS and conntrack", modulesLoadWithTheFirstFrontend) &&
		t.Run("lblc loads while a namespace ends", schedulerLoadsWhileANamespaceEnds) &&
		t.Run("a blocked call ends the program", blockedCallEndsTheProgram) &&
		t.Run("check loads nothing after prepare", func(t *testing.T) {
			shell(t, speaker+" prepare; test -e /sys/module/ip_vs_lblcr; modprobe -r ip_vs_dh")
			checkLoadsNothing(t)
		})
}

// shell runs commands that must succeed, and returns their output.
func shell(t *testing.T, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// beforeModprobe lets the kernel run commands before it loads a module on demand, until the end of the test.
// $3 is the name that the kernel asks for.
func beforeModprobe(t *testing.T, commands string) {
	t.Helper()
	script := "#!/bin/sh\n" + commands + "\nexec /sbin/modprobe \"$@\"\n"
	if err := os.WriteFile("/dev/shm/modprobe", []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	shell(t, "echo /dev/shm/modprobe >/proc/sys/kernel/modprobe")
	t.Cleanup(func() { shell(t, "echo /sbin/modprobe >/proc/sys/kernel/modprobe") })
}

// fileWith writes a file for fairlead-lb, and returns the flag for it.
func fileWith(t *testing.T, scheduler string) string {
	t.Helper()
	text := fmt.Sprintf("hosts: [192.0.2.1]\nvips: [{address: 192.0.2.100, interfaces: [vec0], frontends: "+
		"[{port: 80, scheduler: %s, backends: {addresses: [192.0.2.2]}}]}]\n", scheduler)
	if err := os.WriteFile("/run/lb.yaml", []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return "--config=/run/lb.yaml"
}

func checkLoadsNothing(t *testing.T) {
	beforeModprobe(t, "echo $3 >>/run/requests")
	const loaded = "cut -d' ' -f1 /proc/modules; touch /run/requests; cat /run/requests"
	before := shell(t, loaded)
	t.Log(shell(t, speaker+" check"))
	shell(t, speaker+" check --placement=isolated")
	shell(t, balancer+" check "+fileWith(t, "dh"))
	if after := shell(t, loaded); after != before {
		t.Errorf("modules and requests for modules were:\n%s\nand are:\n%s", before, after)
	}
}

func missingModuleIsNamed(t *testing.T) {
	files := shell(t, `file=$(modinfo -n nft_fib_inet); index=/lib/modules/$(uname -r)/modules.dep
		grep -v nft_fib_inet $index >/run/index; mount --bind /run/index $index; mount --bind /dev/null $file; echo $file $index`)
	defer shell(t, "umount "+files)
	for _, command := range []string{speaker + " check", speaker + " --node-name=n1"} {
		if out := shell(t, "! "+command); !strings.Contains(out, "missing kernel modules: nft_fib_inet") {
			t.Errorf("%s does not name the module:\n%s", command, out)
		}
	}
}

// withoutModprobe is a PATH that has the effect of a container without /lib/modules.
const withoutModprobe = "/nowhere"

// serve starts fairlead-lb with a PATH. The channel gets its log when it has ended.
func serve(t *testing.T, fileFlag, path string) <-chan string {
	t.Helper()
	command := exec.CommandContext(t.Context(), balancer, fileFlag)
	command.Env, command.WaitDelay = []string{"PATH=" + path}, patience
	ended := make(chan string, 1)
	go func() {
		defer close(ended)
		out, err := command.CombinedOutput()
		ended <- fmt.Sprintf("%s%v", out, err)
	}()
	t.Cleanup(func() {
		if log := <-ended; t.Failed() {
			t.Log(log)
		}
		shell(t, balancer+" cleanup")
	})
	return ended
}

func modulesLoadWithTheFirstFrontend(t *testing.T) {
	shell(t, `echo '{hosts: [192.0.2.1], vips: [{address: 192.0.2.100, interfaces: [vec0]}]}' >/run/lb.yaml`)
	const loaded = "ls /sys/module | grep -e ip_vs -e conntrack || true"
	shell(t, `rmmod $(grep -oE '^(ip_vs|nft_|nf_nat|nf_conntrack)\w*' /proc/modules)`) // of the last step, the newest first
	serve(t, "--config=/run/lb.yaml", os.Getenv("PATH"))
	shell(t, "until "+balancer+" status && ip address | grep -q 192.0.2.100; do sleep 1; done")
	if after := shell(t, loaded); after != "" {
		t.Errorf("a plain VIP has loaded %q", after)
	}
	fileWith(t, "rr")
	shell(t, "until grep -qs 'TCP.* rr' /proc/net/ip_vs; do sleep 1; done")
	shell(t, "rmmod ip_vs_lblc ip_vs_lblcr ip_vs_nq") // the next steps load them
}

// schedulerLoadsWhileANamespaceEnds causes the deadlock: a namespace ends while the kernel holds the lock of IPVS.
func schedulerLoadsWhileANamespaceEnds(t *testing.T) {
	beforeModprobe(t, "if [ $3 = ip_vs_lblc ] && mkdir /run/once; then /usr/bin/unshare --net /bin/true; /bin/sleep 0.5; fi")
	ended := serve(t, fileWith(t, "lblc"), withoutModprobe)
	shell(t, "until grep -q 'TCP.* lblc' /proc/net/ip_vs; do sleep 1; done; test -d /run/once; unshare --net true")
	select {
	case log := <-ended:
		t.Errorf("fairlead-lb has ended:\n%s", log)
	default:
	}
}

func blockedCallEndsTheProgram(t *testing.T) {
	beforeModprobe(t, "if [ $3 = ip_vs_nq ]; then echo $$ >/run/blocker; exec /bin/sleep 600; fi")
	ended := serve(t, fileWith(t, "nq"), withoutModprobe)
	defer shell(t, "kill $(cat /run/blocker)")
	select {
	case log := <-ended:
		if !strings.Contains(log, "has been blocked in the kernel") || !strings.HasSuffix(log, "exit status 1") {
			t.Errorf("fairlead-lb has ended for another reason:\n%s", log)
		}
		shell(t, "ipvsadm -L -n") // IPVS is free again
	case <-time.After(patience):
		t.Error("fairlead-lb still runs")
	}
}
