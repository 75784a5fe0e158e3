#!/usr/bin/env bash
# Installs those of the given Debian packages that are missing, without starting their services. Needs root.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive

# Test files run in parallel, and apt fails instead of waiting for some of its locks.
exec 9>/var/lock/quorate-tests-apt
flock 9

missing=()
for package in "$@"; do
  [[ "$(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null)" == installed ]] || missing+=("$package")
done
((${#missing[@]} > 0)) || exit 0

echo "installing ${missing[*]}"
apt-get update -qq
# Debian starts a service as it installs it. Prevent that: the tests of `quorate dev` need etcd's port 2379, and the
# database tests start their own servers.
policy=/usr/sbin/policy-rc.d
if [[ ! -e $policy ]]; then
  trap 'rm -f "$policy"' EXIT
  printf '#!/bin/sh\nexit 101\n' >"$policy"
  chmod +x "$policy"
fi
apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null 9>&-
[[ -d /run/systemd/system ]] || exit 0
for package in "${missing[@]}"; do
  case $package in
    etcd-server | mariadb-server) systemctl disable --now "${package%-server}.service" ;;
    postgresql | pgbouncer | nginx | haproxy | nutcracker | prometheus) systemctl disable --now "$package.service" ;;
    glusterfs-server) systemctl disable --now glusterd.service ;;
  esac
done
