#!/usr/bin/env bash
# Compiles the tests of some packages for arm64, and runs them on Debian's arm64 kernel in qemu. The guest has no network.
# Usage: test.sh PACKAGE...   RUN=PATTERN selects tests. The guest is kept in $FAIRLEAD_CACHE (default ~/.cache/fairlead).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../../common.sh"
"$here/../../packages.sh" arm64
cd "$here/../../.."
guest=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}/debian-arm64

# The guest lives in its initramfs. The packages are only unpacked, because this machine cannot run their scripts.
build_guest() (
  rm -rf "$guest"
  mkdir -p "$guest"/{archives/partial,tree/{usr/{bin,sbin,lib},dev,proc,sys,tmp,run,source}}
  cd "$guest"
  use_debian bookworm arm64
  apt-get "${apt[@]}" install --download-only --no-install-recommends linux-image-arm64 busybox bash dash coreutils util-linux \
    mount kmod iproute2 nftables iptables ipvsadm conntrack ethtool procps iputils-ping netbase
  ln -s usr/bin usr/sbin usr/lib tree
  for package in archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar x -C tree --keep-directory-symlink --exclude=./usr/share/{doc,man,locale} \
      --exclude='*/kernel/sound/*' --exclude='*/drivers/'{gpu,media,net/ethernet,net/wireless,scsi,infiniband,iio,usb,staging}'/*'
  done
  depmod -b tree "$(ls tree/usr/lib/modules)"
  mv tree/boot/vmlinuz-* vmlinuz
  install "$here/init" tree/init
  (cd tree && find . | cpio --quiet -o -H newc) >initrd
  mv tree/init .
  rm -rf tree archives lists ./*.bin
)
cmp -s "$here/init" "$guest/init" || build_guest

# The tests in pkg itself check the sources with git and go.
rm -rf bin/arm64
for package in $(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' "$@" | grep -vx "$PWD/pkg"); do
  GOARCH=arm64 CGO_ENABLED=0 go test -c -vet=off -ldflags='-s -w' -tags grpcnotrace -o "bin/arm64/${package#"$PWD/"}.test" "$package"
done

log=bin/arm64.log
qemu-system-aarch64 -nodefaults -no-user-config -display none -no-reboot -serial stdio -machine virt -cpu cortex-a72 -smp 2 -m 4G \
  -kernel "$guest/vmlinuz" -initrd "$guest/initrd" -device virtio-rng-pci \
  -append "console=ttyAMA0 quiet panic=-1 nosoftlockup norandmaps mitigations=off cryptomgr.notests RUN=${RUN:-.}" \
  -virtfs "local,path=$PWD,security_model=none,mount_tag=source,readonly=on" </dev/null |
  sed -u 's/\r$//' | tee $log | sed -un 's/^result: //p; /^--- FAIL: /p'
grep --text --quiet '^result: all packages passed' $log || fail "not all packages passed: see $log"
