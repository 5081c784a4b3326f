# shellcheck shell=bash
# The lab runs programs of others as root. These functions download only what has a digest in this repository.

digests=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)/digests

digest_of() {
  awk -v name="$1" '$1 == name { print $2 }' "$digests" | grep . || { echo "$1 has no line in $digests: add one" >&2; return 1; }
}

# download SITE NAME FILE gets SITE/NAME. FILE exists only if it is whole and has the right digest.
download() {
  local digest url=$1/$2 ask=(curl --fail --silent --location --connect-timeout 5 -o "$3.part")
  digest=$(digest_of "$2") || return 1
  # Some servers cannot go on where a download broke.
  { [ -e "$3.part" ] && "${ask[@]}" --continue-at - "$url"; } || "${ask[@]}" "$url" || return 1
  local bits=$((4 * ${#digest}))
  if ! "sha${bits}sum" --check --status <<<"$digest  $3.part"; then
    echo "$url does not have the digest in $digests, and is not used" >&2
    rm "$3.part"
    return 1
  fi
  mv "$3.part" "$3"
}

# download_conda DIRECTORY PACKAGE=VERSION... puts programs of conda-forge into DIRECTORY/env/bin.
download_conda() {
  local package pinned=()
  command -v micromamba >/dev/null || return 1
  for package in "${@:2}"; do pinned+=("${package}[sha256=$(digest_of "$package")]") || return 1; done
  MAMBA_ROOT_PREFIX=$1/root micromamba create -y -q -p "$1/env" -c conda-forge --no-deps "${pinned[@]}" >&2
}
