package e2e

import (
	"regexp"
	"strings"
	"testing"
)

func TestAptInstallsNoServerAndRemovesNothing(t *testing.T) {
	standIns := offlineUbuntu()
	standIns["dpkg-query"] = "exit 1"
	standIns["apt-get"] = `echo "$@" >>~/calls`
	out, err := shell(t, "e2e/packages.sh lab tests kernel plugin firewall kind qemu arm64 site && cat ~/calls", standIns)
	if err != nil {
		t.Error(err)
	}
	wantParts(t, out, "install --no-remove")
	service := regexp.MustCompile(` (nginx|haproxy|keepalived|frr|bird2|vsftpd|ipvsadm|dbus|prometheus|docker\.io)\s`)
	if found := service.FindString(out); found != "" {
		t.Errorf("apt installs%s", found)
	}
}

func TestAServerIsUnpackedAgainOnlyIfALibraryIsGone(t *testing.T) {
	standIns := map[string]string{
		"apt-get":    `[ "$2" = --download-only ] && touch .new/frr.deb`,
		"dpkg-deb":   `mkdir -p ~/deb/sbin && touch ~/deb/sbin/bgpd && tar c -C ~/deb .`,
		"dpkg-query": `printf 'install ok installed %s\n' $INSTALLED`,
	}
	out, err := shell(t, `set -e; for installed in liba 'liba libb' libb; do
		echo "with $installed"
		test -e "$(INSTALLED=$installed e2e/servers/get.sh frr)/usr/sbin/bgpd"
	done`, standIns)
	const want = "with liba\nunpacking frr\nwith liba libb\nwith libb\nunpacking frr\n"
	if err != nil || out != want {
		t.Errorf("error %v and\n%s\nwant\n%s", err, out, want)
	}
}

func TestOnlyTheDefaultCacheIsRemoved(t *testing.T) {
	out, err := shell(t, `mkdir -p ~/.cache/fairlead/servers ~/data/servers/frr/mine
		FAIRLEAD_CACHE=~/data e2e/clean.sh
		FAIRLEAD_CACHE=~/data e2e/servers/get.sh frr
		e2e/clean.sh && test -e ~/data/servers/frr/mine && ! test -e ~/.cache/fairlead`, offlineUbuntu())
	if err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	wantParts(t, out, "remove it yourself", "the lab has not made")
}

func TestAKernelIsDownloadedOnlyFromANamedPlace(t *testing.T) {
	standIns := offlineUbuntu()
	standIns["curl"] = `echo curl "$@"; exit 7`
	if out, _ := shell(t, "e2e/kernel/get.sh", standIns); strings.Contains(out, "curl") {
		t.Errorf("the script tries a download:\n%s", out)
	}
	out, _ := shell(t, "FAIRLEAD_RELEASES=file:///mirror e2e/kernel/get.sh", standIns)
	wantParts(t, out, "file:///mirror/lab-kernel-")
}

func TestTheEstimateFollowsTheElapsedTime(t *testing.T) {
	for arguments, want := range map[string]string{
		"5 1 100":     "0 min 05 s so far",
		"50 25 100":   "0 min 50 s so far, about 3 min left",
		"610 25 100":  "10 min 10 s so far, about 31 min left",
		"610 100 100": "10 min 10 s so far",
	} {
		if out, err := shell(t, ". e2e/common.sh; estimate "+arguments, nil); err != nil || out != want {
			t.Errorf("estimate %s: %q and error %v, want %q", arguments, out, err, want)
		}
	}
}
