import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeRecord, SagaKeys, type SagaRecord, type StepRecord } from "../../../../transactions/saga/record.ts";
import type { CommittedChange, ReferenceHistory } from "../../history.ts";
import { SAGA_TYPE, type SagaCall, SERVED, type StartedSaga } from "../../transactions/saga-history.ts";
import { sagaAtomicity } from "./saga-atomicity.ts";
import { sagaOrder } from "./saga-order.ts";

/** Builds a reference history with one put per revision. */
function historyOf(puts: readonly (readonly [key: string, value: string])[]): ReferenceHistory {
  const changes = puts.map(([key, value], at): CommittedChange => {
    const revision = at + 2;
    const kv = { key, value, lease: 0n, createRevision: revision, modRevision: revision, version: 1 };
    const committed = { at: revision, order: revision };
    return { revision, events: [{ type: "put", kv, prevKv: null }], index: revision, committed, revokedLease: null };
  });
  return { changes, leases: [], compactions: [] };
}

function saga(
  state: SagaRecord["state"],
  served: readonly string[],
  steps: Readonly<Record<string, StepRecord>> = {},
): ReferenceHistory {
  const record: SagaRecord = {
    state,
    shape: "",
    input: null,
    reason: null,
    startedAt: 0,
    endedAt: 0,
    undoing: false,
    steps,
    events: [],
    audit: [],
  };
  const put = [new SagaKeys(SAGA_TYPE).of("1").record, encodeRecord(record)] as const;
  return historyOf([put, ...served.map((effect) => [`${SERVED}1/${effect}`, "7"] as const)]);
}

function violatedProperties(
  reference: ReferenceHistory,
  reported: StartedSaga["reported"],
  calls: readonly Pick<SagaCall, "step" | "kind">[] = [],
) {
  const started: StartedSaga = { id: "1", program: "p0.1", outcome: "acknowledged", cancelled: false, reported };
  const at = { at: 1, order: 1 };
  const sagas = { started: [started], calls: calls.map((call) => ({ ...call, id: "1", program: "p0.1", at })) };
  const history = { transfers: [], databases: [], sagas };
  return [sagaAtomicity, sagaOrder].flatMap((checker) => checker.check(history, reference)?.property ?? []);
}

const ALL = ["hold/run", "pack/run", "pay/run", "send/run", "tell/run"];
const ATOMICITY = "saga atomicity";
const ORDER = "saga step order";

test("accepts a completed saga and a saga compensated in reverse order", () => {
  assert.deepEqual(violatedProperties(saga("done", ALL), "done"), []);
  const undone = ["hold/run", "pay/run", "pack/run", "pack/compensate", "pay/compensate", "hold/compensate"];
  assert.deepEqual(violatedProperties(saga("compensated", undone), "compensated"), []);
  assert.deepEqual(violatedProperties(saga("compensated", []), "nothing"), []);
});

test("detects a missing, repeated or uncompensated step, a wrongly reported state and a missing record", () => {
  assert.deepEqual(violatedProperties(saga("done", ALL.slice(1)), "done"), [ATOMICITY]);
  assert.deepEqual(violatedProperties(saga("done", [...ALL, "tell/run"]), "done"), [ATOMICITY]);
  assert.deepEqual(violatedProperties(saga("compensated", ["hold/run"]), "compensated"), [ATOMICITY]);
  assert.deepEqual(violatedProperties(saga("done", ALL), "compensated"), [ATOMICITY]);
  assert.deepEqual(violatedProperties(historyOf([]), "nothing"), [ATOMICITY]);
});

test("detects compensations in forward order, steps out of order and compensation of a step that never ran", () => {
  const forwards = ["hold/run", "pay/run", "hold/compensate", "pay/compensate"];
  assert.deepEqual(violatedProperties(saga("compensated", forwards), "compensated"), [ORDER]);
  assert.deepEqual(
    violatedProperties(saga("done", ["pay/run", "hold/run", ...ALL.slice(1, 2), ...ALL.slice(3)]), "done"),
    [ORDER],
  );
  const calls = [{ step: "hold", kind: "compensate" }] as const;
  assert.deepEqual(violatedProperties(saga("compensated", []), "compensated", calls), [ORDER]);
  const refused = { hold: { run: "refused", attempts: 1 } } as const;
  assert.deepEqual(violatedProperties(saga("compensated", [], refused), "compensated", calls), [ORDER]);
  const failed = { hold: { run: "failed", attempts: 1 } } as const;
  assert.deepEqual(violatedProperties(saga("compensated", [], failed), "compensated", calls), []);
});

test("a step may take effect after a parallel step was compensated only if the saga has recorded no response from it", () => {
  const served = ["hold/run", "pack/run", "pack/compensate", "pay/run", "pay/compensate", "hold/compensate"];
  assert.deepEqual(violatedProperties(saga("compensated", served), "compensated"), []);
  const pay = { run: "done" } as StepRecord;
  assert.deepEqual(violatedProperties(saga("compensated", served, { pay }), "compensated"), [ORDER]);
});
