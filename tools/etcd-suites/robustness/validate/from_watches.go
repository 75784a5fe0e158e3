// build.sh adds this file to etcd's validate package, whose checks are not exported.

package validate

import (
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

const minRevisions = 20

// FromWatches checks linearizability, watches and reads of old revisions, and returns the last revision. The order of
// writes comes from the watches, not from etcd's WAL. An error starts with "violation" or "no verdict".
func FromWatches(lg *zap.Logger, cfg Config, reports []report.ClientReport) (int64, error) {
	changes, last := watchedChanges(reports)
	result := ValidateAndReturnVisualize(lg, cfg, reports, nil, time.Minute)
	if result.Linearization.Status == Failure {
		return last, fmt.Errorf("violation: %w", result.Error())
	}
	var requests []model.EtcdRequest
	for revision := int64(2); revision <= last; revision++ {
		if changes[revision] == nil {
			return last, fmt.Errorf("no verdict: no watch saw revision %d", revision)
		}
		requests = append(requests, model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: changes[revision]}})
	}
	replay := model.NewReplay(requests)
	_, reads, _ := prepareAndCategorizeOperations(reports)
	if err := errors.Join(validateWatchError(lg, cfg, reports, replay), validateSerializableOperations(lg, reads, replay).Error()); err != nil {
		return last, fmt.Errorf("violation: %w", err)
	}
	if err := result.Error(); err != nil {
		return last, fmt.Errorf("no verdict: %w", err)
	}
	if last < minRevisions {
		return last, fmt.Errorf("no verdict: %d revisions, and the minimum is %d", last, minRevisions)
	}
	return last, nil
}

// watchedChanges returns the writes of each revision, from the watch that saw most of them, and the last revision.
func watchedChanges(reports []report.ClientReport) (map[int64][]model.EtcdOperation, int64) {
	changes := map[int64][]model.EtcdOperation{}
	last := int64(1)
	for _, r := range reports {
		for _, watch := range r.Watch {
			seen := map[int64][]model.EtcdOperation{}
			for _, response := range watch.Responses {
				for _, e := range response.Events {
					op := model.EtcdOperation{Type: e.Type, Delete: model.DeleteOptions{Key: e.Key}}
					if e.Type == model.PutOperation {
						op = model.EtcdOperation{Type: e.Type, Put: model.PutOptions{Key: e.Key, Value: e.Value}}
					}
					seen[e.Revision] = append(seen[e.Revision], op)
				}
			}
			for revision, ops := range seen {
				last = max(last, revision)
				if len(ops) > len(changes[revision]) {
					changes[revision] = ops
				}
			}
		}
	}
	return changes, last
}
