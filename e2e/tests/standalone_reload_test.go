package tests

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const reloadedFile = `hosts: [%s]
vips: [{address: 192.0.2.100, frontends: [{port: %d, scheduler: %s, backends: {addresses: [192.0.2.7]}}]}]
`

// expectReload writes a file and reloads it. With a cause, the reload, status and the metric must report a rejection.
func (b *sandbox) expectReload(text, cause string) {
	b.t.Helper()
	waitForSuccess(b.t, b.s, loneHost, withInput("cat >"+b.path(), text))
	wantStatus, wantMetric := 0, "fairlead_lb_file_valid 1"
	if cause != "" {
		wantStatus, wantMetric = 1, "fairlead_lb_file_valid 0"
	}
	for _, command := range []string{"reload", "status"} {
		if out, status := b.run(b.lbCommand(command)); status != wantStatus || !strings.Contains(out, cause) {
			b.t.Errorf("%s exits with %d, want %d and the cause %q:\n%s", command, status, wantStatus, cause, out)
		}
	}
	if out, _ := b.run("curl -sS -m 30 http://127.0.0.1:7474/metrics"); !strings.Contains(out, "\n"+wantMetric) {
		b.t.Errorf("the metrics do not have %q:\n%s", wantMetric, out)
	}
}

func TestAReloadReportsTheVerdictOfTheRunningProgram(t *testing.T) {
	s, _ := connect(t)
	b := newSandbox(t, s, fmt.Sprintf(reloadedFile, "192.0.2.1", 80, "rr"))
	b.start()
	b.expectReload(fmt.Sprintf(reloadedFile, "192.0.2.11", 81, "rr"), `"hosts"`)
	b.expectReload(fmt.Sprintf(reloadedFile, "192.0.2.1", 82, "mh"), "")
	waitForSuccess(t, s, loneHost, "("+b.wrapCommand("ipvsadm -Ln")+") | grep 192.0.2.100:82")
}

func TestAKernelWithoutAModuleRejectsAReload(t *testing.T) {
	module := os.Getenv("FAIRLEAD_WITHOUT")
	if module == "" {
		t.Skip("needs a lab whose kernel lacks a module: run make test-lab NAME=lacking")
	}
	s, _ := connect(t)
	const plain = "{hosts: [192.0.2.1], vips: [{address: 192.0.2.100}]}\n"
	b := newSandbox(t, s, plain)
	b.start()
	b.expectReload(fmt.Sprintf(reloadedFile, "192.0.2.1", 80, "mh"), module)
	b.expectReload(plain, "")
}
