#!/usr/bin/env bash
# Builds the User-Mode Linux kernel of the lab from Debian's kernel source, and prints the path of the binary.
# Usage: build.sh [name] [kind]   name: only prints the name of the configuration; kind: kind.config instead of kernel.config
# A broken build goes on where it was. 6 minutes on 2 cores, and 10 with kind.config.
#
# Linux before 6.13 crashes as UML on processors with AMX (put_fp_registers), and Debian's packaged user-mode-linux
# lacks NAT: so the source comes from the first of the suites below that has one new enough.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
step=build
if [ "${1:-}" = name ]; then step=name && shift; fi
config=$here/${1:-kernel}.config
name=kernel-$(cat "$here/build.sh" "$config" | sha256sum | cut -c1-16)
if [ "$step" = name ]; then echo "$name"; exit 0; fi

suites=(sid trixie-backports)
work=$cache/build-lab-$name
log=$work/build.log
[ "$(uname -m)" = x86_64 ] || fail "the lab's own kernel is User-Mode Linux, which needs x86_64, and this machine is $(uname -m): \
after modprobe ip_vs, only make test-lab NAME=lacking needs that kernel"
mkdir -p "$work"
cd "$work"
touch "$log"
fail() { tail -20 "$log" >&2; echo "kernel/build.sh: $1 (log: $log)" >&2; exit 1; }

fetch() {
  local suite package=
  "$here/../packages.sh" lab kernel
  for suite in "${suites[@]}"; do
    use_debian "$suite" 2>>"$log" || continue
    package=$(apt-cache "${apt[@]}" pkgnames linux-source- | sed -nE '/^linux-source-[0-9]+\.[0-9]+$/p' | sort -V | tail -1)
    [ -z "$package" ] || break
  done
  [ -n "$package" ] || fail "no linux-source package in ${suites[*]}"
  [ "$(printf '6.13\n%s\n' "${package#linux-source-}" | sort -V | head -1)" = 6.13 ] ||
    fail "$package is too old: 6.13 or newer is needed"
  echo "downloading $package" >&2
  apt-get "${apt[@]}" download "$package" >>"$log" 2>&1 || fail "cannot download $package"
  rm -rf unpacked && mkdir unpacked
  # Without more than half of the files, which this kernel does not need.
  dpkg-deb --fsys-tarfile "$package"_*.deb | tar x --to-stdout --wildcards './usr/src/linux-source-*.tar.xz' | xz -T0 -dc |
    tar x -C unpacked --strip-components=1 --exclude='*/arch/[!ux]*/*.*' --exclude='*/Documentation/*/*' \
      --exclude='*/tools/testing/*' --exclude='*/tools/perf/*' --exclude='*/sound/*.[ch]' --exclude='*/drivers/gpu/*.[ch]' \
      --exclude='*/drivers/media/*.[ch]' --exclude='*/drivers/net/ethernet/*.[ch]' --exclude='*/drivers/net/wireless/*.[ch]' ||
    fail "cannot unpack the source"
  mv unpacked source
}
[ -d source ] || fetch

cd source
echo "compiling Linux $(make -s kernelversion) with ip_vs" >&2
if [ "$(basename "$config")" = kind.config ]; then
  make ARCH=um defconfig >>"$log" 2>&1 || fail "make defconfig"
  scripts/kconfig/merge_config.sh -m .config "$config" >>"$log" 2>&1 || fail "merge_config.sh"
  make ARCH=um olddefconfig >>"$log" 2>&1 || fail "make olddefconfig"
else
  make ARCH=um KCONFIG_ALLCONFIG="$config" allnoconfig >>"$log" 2>&1 || fail "make allnoconfig"
fi
lost=$(grep -E '^CONFIG_' "$config" | grep -vxFf .config || true)
[ -z "$lost" ] || fail "this kernel dropped options of $config: ${lost//$'\n'/ }"
make ARCH=um -j"$(nproc)" linux >>"$log" 2>&1 || fail "make linux"
strip -o "$work/linux" linux
echo "$work/linux"
