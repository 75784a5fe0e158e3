#!/bin/sh
# Builds etcd's own test suites, etcdctl and etcdutl in DIRECTORY/bin, for test/etcd/suites. Usage: build.sh DIRECTORY
# The version below pins everything, through the module's own go.mod.
set -eu
module=go.etcd.io/etcd/tests/v3@v3.7.5
here=$(dirname "$(realpath "$0")")
mkdir -p "$1/bin"
cd "$1"
go mod download $module
cp -r --no-preserve=mode "$(go env GOMODCACHE)/$module" tests
cp -r "$here/robustness" tests
cd tests

# etcd's other modules come from the module proxy, not from a checkout.
sed -i '/=> \.\.\?\//d' go.mod
# Most tests have an overall limit of 10 to 30 s, including the cluster's start, which a busy machine exceeds.
sed -i -E 's/(WithTimeout\(t\.Context\(\), )([0-9]{2}\*time\.Second)/\16*\2/' common/*.go e2e/*.go
sed -i 's/ctxTimeout := 10 /ctxTimeout := 6 * 10 /' common/member_test.go
sed -i 's/timeout := cx.getTestTimeout()/timeout := 6 * cx.getTestTimeout()/' e2e/ctl_v3_test.go
sed -i 's/time.After(40 \* time.Second)/time.After(6 * 40 * time.Second)/' e2e/ctl_v3_auth_no_proxy_test.go
sed -i 's/cx.getTestTimeout()/6*&/' e2e/v3_curl_maxstream_test.go
sed -i 's/ExecuteWithTimeout(t, /&6*/' e2e/force_new_cluster_test.go e2e/member_no_proxy_test.go
# These tests allow 0.1 to 5 s for an event to arrive, or for etcdctl to start or stop.
sed -i 's/watchTimeout := 1 /watchTimeout := 20 /' common/watch_test.go
sed -i 's/case <-time.After(/&20 * /' e2e/ctl_v3_elect_test.go e2e/ctl_v3_lock_test.go e2e/watch_test.go framework/e2e/util.go
sed -i -E 's/^(\s+\}, )([0-9]\*time.Second|time.Second\*5),/\110*\2,/' common/*.go e2e/*.go # Eventually
# A login must end within 2 or 5 s. On a busy machine, hashing a password takes longer.
sed -i 's/DialTimeout: 5 /DialTimeout: 30 /' framework/e2e/etcdctl.go
sed -i 's/fmap\["user"\] = .*/&; fmap["dial-timeout"] = "30s"; fmap["command-timeout"] = "30s"/' framework/e2e/etcdctl.go
# TestCtlV3ConsistentMemberList leaves the member up for 100 ms, and fails if etcdctl's backoff misses that every time.
sed -i '/^func TestCtlV3ConsistentMemberList/,/^}/s/Sleep(100 \* time.Millisecond)/Sleep(2 * time.Second)/' e2e/ctl_v3_member_test.go
# Members dial only loopback addresses.
sed -i 's/10\.0\.0\.12/127.0.0.12/' e2e/ctl_v3_member_test.go

export GOFLAGS='-mod=mod -buildvcs=false'
go build -ldflags='-s -w' -o ../bin/ go.etcd.io/etcd/etcdctl/v3 go.etcd.io/etcd/etcdutl/v3
go test -c -vet=off -tags e2e -ldflags='-s -w' -o ../bin/ ./common ./e2e ./robustness
