#!/usr/bin/env bash
# with-kubernetes.sh COMMAND...
# Runs COMMAND in a new Kubernetes cluster with three nodes, which ends with it. See README.md.
# This script builds the images and creates the cgroups and namespaces. start-cluster.sh runs inside them.
set -euo pipefail; shopt -s inherit_errexit
[ $# -ge 1 ] || { echo "usage: $0 COMMAND..." >&2; exit 2; }
here=$(dirname "$(realpath "$0")"); checkout=$(realpath "$here/../../..")
source "$here/state.sh"

# Prints the folder with the files of a commit.
check_out() {
  local folder=$STATE/released-$1 unpacked
  if [ ! -d "$folder" ]; then
    unpacked=$(mktemp -d "$folder.XXXXXX")
    git -C "$checkout" archive "$1" | tar -xC "$unpacked"
    mv -T "$unpacked" "$folder"
  fi
  echo "$folder"
}
# The release that the scenarios upgrade from.
latest=$(node --print 'require(process.argv[1]).LATEST' "$checkout/test/upgrades/releases.ts")
RELEASED_CHECKOUT=$(check_out "$latest"); RELEASED_IMAGE=$("$here/build-image.sh" "$RELEASED_CHECKOUT")
IMAGE=${QUORATE_TEST_IMAGE:-$("$here/build-image.sh" "$checkout")}; IMAGE=$(realpath -m "${IMAGE%.tar}")
[ -e "$IMAGE.tar" ] || { echo "$IMAGE.tar does not exist: set QUORATE_TEST_IMAGE to an archive in $STATE/images" >&2; exit 2; }
export STATE RUN IMAGE RELEASED_{CHECKOUT,IMAGE}

# Removes the cgroups and the files of the cluster in the given folder, which has ended.
remove() {
  local groups; mapfile -t groups <"$1/cgroups"
  # A cgroup can be removed only when its processes have ended.
  for _ in $(seq 300); do
    find "${groups[@]}" -depth -type d -exec rmdir {} + 2>/dev/null || true
    [ -n "$(ls -d "${groups[@]}" 2>/dev/null)" ] || break
    sleep 0.2
  done
  rm -rf --one-file-system "$1"
}
# A cluster holds the lock on its folder. One without a holder was killed before it could clean up.
for folder in "$STATE"/run.*; do
  if [ -s "$folder/cgroups" ]; then { ! flock --nonblock 9 || remove "$folder"; } 9<"$folder"; fi
done

mkdir -p "$RUN"; exec 9<"$RUN"
flock --nonblock 9 || { echo "a cluster is running in $RUN: use in-cluster.sh, or set QUORATE_TEST_CLUSTER to another name" >&2; exit 2; }

# One new cgroup in each hierarchy, below the caller's, whose limits therefore still apply.
groups=()
while IFS=: read -r _ controller path; do
  controller=${controller#name=}; groups+=("/sys/fs/cgroup/${controller:-unified}${path%/}/quorate-kubernetes-$$")
done </proc/self/cgroup
printf '%s\n' "${groups[@]}" >"$RUN/cgroups"

clean_up() {
  trap '' HUP INT TERM
  [ -z "${inner:-}" ] || { kill -KILL "$inner"; wait "$inner"; } 2>/dev/null || true
  remove "$RUN"
}
trap clean_up EXIT; trap 'exit 130' HUP INT TERM

mkdir "${groups[@]}"
for group in "${groups[@]}"; do
  if [ -e "$group/cpuset.cpus" ]; then for file in cpus mems; do cat "$group/../cpuset.$file" >"$group/cpuset.$file"; done; fi
  # A cgroup competes for the CPU like one process, but this one holds about sixteen.
  if [ -e "$group/cpu.shares" ]; then echo 16384 >"$group/cpu.shares"; fi
done
(
  for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
  # The cluster ends even if this script is killed.
  exec setpriv --pdeathsig KILL unshare --cgroup --ipc --mount --net --pid --uts --fork --kill-child bash "$here/start-cluster.sh" "$@"
) <&0 &
inner=$!
status=0; wait $inner || status=$?
inner=; exit $status
