/**
 * Extracts from the reference history the record of each saga and the effects that the simulated service applied for
 * it.
 */

import { decodeRecord, SagaKeys, type SagaRecord } from "../../../../transactions/saga/record.ts";
import type { ReferenceHistory } from "../../history.ts";
import { SAGA_TYPE, type SagaStep, SERVED } from "../../transactions/saga-history.ts";

/** One execution of a step or compensation by the service, at `revision`. */
export interface SagaEffect {
  readonly step: SagaStep;
  readonly kind: "run" | "compensate";
  readonly revision: number;
}

export interface CommittedSaga {
  readonly record: SagaRecord;
  readonly effects: readonly SagaEffect[];
}

/** Returns all sagas in the reference history, by ID. */
export function sagasIn({ changes }: ReferenceHistory): ReadonlyMap<string, CommittedSaga> {
  const keys = new SagaKeys(SAGA_TYPE);
  const found = new Map<string, { record: SagaRecord; readonly effects: SagaEffect[] }>();
  for (const { revision, events } of changes) {
    for (const { type, kv } of events) {
      if (type === "delete") continue;
      if (kv.key.startsWith(keys.records)) {
        const id = keys.idOf(kv.key);
        const record = decodeRecord(kv.key, kv.value);
        found.set(id, { record, effects: found.get(id)?.effects ?? [] });
      } else if (kv.key.startsWith(SERVED)) {
        const [id = "", step, kind] = kv.key.slice(SERVED.length).split("/");
        found.get(id)?.effects.push({ step: step as SagaStep, kind: kind as SagaEffect["kind"], revision });
      }
    }
  }
  return found;
}
