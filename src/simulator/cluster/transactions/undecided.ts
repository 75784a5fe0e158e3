/**
 * Finds the locks, decisions and branches of unfinished transactions, and unfinished sagas. None may be left after the
 * faults have ended and the clients have stopped.
 */

import type { KeyValue, TxnRequest } from "../../../shared/wire/kv.ts";
import { SLOTS, slotRecordOf } from "../../../transactions/coordinator/records.ts";
import type { SimDatabase } from "./sim-database.ts";

/** Matches the branch, lock and outbox keys of both stores, and the keys of running sagas. */
const IN_DOUBT = /^((annex\/)?txn\/(branch|write|read|range|outbox)\/|saga\/[^/]+\/\/l\/)/;

/** Describes each remaining lock, commit decision, running saga and in-doubt branch. */
export function undecided(kvs: readonly KeyValue[], databases: readonly SimDatabase[]): string[] {
  const locks = kvs.filter(({ key }) => IN_DOUBT.test(key)).map(({ key }) => key);
  const decisions = kvs.filter(isDecision);
  const branches = databases.flatMap(({ name, state }) =>
    state.prepared.map((branch) => `${branch}, in doubt in ${name}`),
  );
  return [...locks, ...decisions.map(({ key }) => `the decision in ${key}`), ...branches];
}

/** Whether the request writes a two-phase commit decision to the coordinator's log. */
export function storesDecision({ success }: TxnRequest): boolean {
  return success.some((op) => {
    if (op.type === "txn") return storesDecision(op.request);
    return op.type === "put" && isDecision({ ...op.request, createRevision: 0, modRevision: 0, version: 0 });
  });
}

function isDecision(kv: KeyValue): boolean {
  return kv.key.startsWith(SLOTS) && slotRecordOf(kv).durable.decision !== null;
}
