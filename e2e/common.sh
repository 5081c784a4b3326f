# shellcheck shell=bash
# The scripts of the set-up source this file.

fail() {
  echo "$0: $*" >&2
  exit 1
}

# With set -e, a command that fails without a message would end the script in silence.
set -o errtrace
trap 'code=$?; ((BASH_SUBSHELL)) || echo "$0: line $LINENO failed with status $code: $BASH_COMMAND" >&2' ERR

# use_debian SUITE [ARCHITECTURE] downloads the package lists of a Debian suite into the working directory, also on Ubuntu. It sets
# the array apt to the options with which apt-get and apt-cache use these lists. The machine's own sources stay as they are.
# DEBIAN_MIRROR says where the suite is. The default is the machine's mirror of Debian or deb.debian.org, and then Debian's archive.
use_debian() {
  local own mirror mirrors keys=/usr/share/keyrings/debian-archive
  apt=(-qq -o "Dir::Etc::sourcelist=$PWD/sources.list" -o Dir::Etc::sourceparts=/dev/null -o "Dir::State::Lists=$PWD/lists"
    -o "Dir::Cache=$PWD" -o Dir::State::status=/dev/null -o Acquire::Languages=none -o APT::Sandbox::User=root)
  [ -z "${2:-}" ] || apt+=(-o "APT::Architecture=$2" -o "APT::Architectures=$2")
  mkdir -p lists/partial
  # shellcheck disable=SC2016
  own=$(apt-get indextargets --format '$(REPO_URI)' 'Identifier: Packages' 'Origin: Debian' | awk '!/security/ && !found++')
  mirrors=${DEBIAN_MIRROR:-${own:-http://deb.debian.org/debian} http://archive.debian.org/debian}
  for mirror in $mirrors; do
    echo "deb [signed-by=$keys-keyring.gpg,$keys-removed-keys.gpg] $mirror $1 main" >sources.list
    if apt-get "${apt[@]}" update --error-on=any >&2; then return; fi
  done
  echo "$0: Debian $1 with a known key is not at ${mirrors// / or }: set DEBIAN_MIRROR, or upgrade debian-archive-keyring" >&2
  return 1
}

# estimate SECONDS FINISHED TOTAL prints the elapsed time, and what the rest of the work takes at the same pace. The first tenth
# says too little about the pace.
estimate() {
  local seconds=$1 finished=$2 total=$3
  printf '%d min %02d s so far' $((seconds / 60)) $((seconds % 60))
  if ((finished * 10 >= total && finished < total)); then
    printf ', about %d min left' $((seconds * (total - finished) / finished / 60 + 1))
  fi
}
