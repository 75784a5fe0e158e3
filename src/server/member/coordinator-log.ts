/**
 * Sets the transaction coordinator's ID and slots aside in a keyspace that may lack later decisions. The store then gets
 * a new ID, and presumes no abort for the old one (`transactions/coordinator/restored-log.ts`).
 */
import { isCoordinatorId, REALM_KEY, restoredKeyOf, SLOTS } from "../../shared/wire/coordinator-keys.ts";
import type { RequestOp } from "../../shared/wire/kv.ts";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import { applyDespiteAlarms } from "./seed-storage.ts";

const SLOTS_END = SLOTS.replace(/\/$/, "0");

/**
 * Renames the keys in one revision. The result depends only on the keyspace, because the members of a cluster are
 * restored separately. Returns false if it has no log.
 */
export function setCoordinatorLogAside(keyspace: Keyspace): boolean {
  const [id] = keyspace.range(rangeRequest(REALM_KEY)).kvs;
  if (id === undefined || !isCoordinatorId(id.value)) return false;
  const { kvs: slots } = keyspace.range(rangeRequest(SLOTS, { rangeEnd: SLOTS_END }));
  const flags = { prevKv: false, ignoreValue: false, ignoreLease: false };
  const success = [id, ...slots].flatMap(({ key, value, lease }): RequestOp[] => [
    { type: "deleteRange", request: { key, rangeEnd: "", prevKv: false } },
    { type: "put", request: { key: restoredKeyOf(key, id.value), value, lease, ...flags } },
  ]);
  applyDespiteAlarms(keyspace, { type: "txn", request: { compare: [], success, failure: [] } });
  return true;
}
