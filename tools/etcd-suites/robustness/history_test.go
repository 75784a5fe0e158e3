// build.sh adds this file to etcd's robustness package. etcd's own entry points need its failpoints and read its WAL.
// These tests use the same traffic, faults and model, and only what clients can observe.

package robustness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

func TestKubernetesKill(t *testing.T) {
	checkHistory(t, traffic.Kubernetes, failpoint.KillFailpoint)
}

func TestLeasesKill(t *testing.T) {
	checkHistory(t, traffic.EtcdPutDeleteLease, failpoint.KillFailpoint)
}

func TestKubernetesReplace(t *testing.T) {
	checkHistory(t, traffic.Kubernetes, failpoint.MemberReplace)
}

func TestLeasesReplace(t *testing.T) {
	checkHistory(t, traffic.EtcdPutDeleteLease, failpoint.MemberReplace)
}

func checkHistory(t *testing.T, requests traffic.Traffic, fault failpoint.Failpoint) {
	testRunner.BeforeTest(t)
	// Without the WAL, each write that times out has an unknown outcome, and multiplies the states to search.
	traffic.RequestTimeout = 15 * time.Second
	WaitBeforeFailpoint, WaitAfterFailpoint = 3*time.Second, 3*time.Second
	load := traffic.KeyValueVeryLow
	load.MinimalQPS = 0 // validate.FromWatches requires a number of revisions instead of a rate.
	profile := traffic.Profile{KeyValue: &load, Watch: &traffic.WatchDefault, Compaction: &traffic.Compaction{Period: time.Second}}

	lg := zaptest.NewLogger(t)
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithSnapshotCount(50), e2e.WithSnapshotCatchUpEntries(100),
		e2e.WithWatchProcessNotifyInterval(100*time.Millisecond))
	require.NoError(t, err)
	defer forcestopCluster(cluster)
	reports := runScenario(t.Context(), t, scenarios.TestScenario{Failpoint: fault, Traffic: requests, Profile: profile}, lg, cluster)

	revisions, err := validate.FromWatches(lg, validate.Config{ExpectRevisionUnique: requests.ExpectUniqueRevision()}, reports)
	t.Logf("the history has %d revisions", revisions)
	require.NoError(t, err)
}
