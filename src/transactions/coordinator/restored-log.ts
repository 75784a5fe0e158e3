/**
 * The coordinator's log of the store that this one was restored from. That log ends at the backup, and the original may
 * still run, so a decision that is missing from it proves nothing. The same holds after `--force-new-cluster` or `repair`
 * has lost writes.
 *
 *     txn/restored/<realm>                              the original's coordinator ID
 *     txn/restored/<realm>/slot/<slot>                  its slots, unchanged
 *     txn/restored/<realm>/branch/<name>/<participant>  a branch that recovery has found and cannot decide
 */

import { RESTORED, restoredRealmKey, restoredSlotKey } from "../../shared/wire/coordinator-keys.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { parseTransactionName, realmOf } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import { type SlotRecord, slotRecordOf } from "./records.ts";

export { RESTORED, restoredRealmKey, restoredSlotKey };

export function restoredBranchKey(name: TransactionName, participant: string): ByteString {
  return `${RESTORED}${realmOf(name)}/branch/${name}/${participant}`;
}

export interface RestoredSlot {
  readonly realm: string;
  readonly slot: string;
  readonly kv: KeyValue;
}

export interface RestoredBranch {
  readonly name: TransactionName;
  readonly participant: string;
}

export class RestoredLog {
  readonly slots: RestoredSlot[] = [];
  readonly branches: RestoredBranch[] = [];
  readonly #realms = new Set<string | null>();
  readonly #byKey: ReadonlyMap<ByteString, KeyValue>;

  /**
   * @param kvs the keys under `RESTORED`
   * @param ownRealm this store's ID. A backup has it too if it was merged into its source.
   */
  constructor(kvs: readonly KeyValue[], ownRealm: string | null) {
    this.#byKey = new Map(kvs.map((kv) => [kv.key, kv]));
    for (const kv of kvs) {
      const [realm = "", kind, name = "", ...participant] = kv.key.slice(RESTORED.length).split("/");
      if (realm !== ownRealm) this.#realms.add(realm);
      if (kind === "slot") this.slots.push({ realm, slot: name, kv });
      if (kind === "branch") this.branches.push({ name, participant: participant.join("/") });
    }
  }

  /** Whether an original of this store began the transaction. */
  isInherited(name: TransactionName): boolean {
    return this.#realms.has(realmOf(name));
  }

  /** @throws QuorateError `MALFORMED` */
  isCommitted(name: TransactionName): boolean {
    const parts = parseTransactionName(name);
    const kv = parts === null ? undefined : this.#byKey.get(restoredSlotKey(parts.realm, parts.slot));
    const record: SlotRecord | null = kv === undefined ? null : slotRecordOf(kv);
    return record !== null && [record.committed, record.durable.decision?.epoch].includes(parts?.epoch);
  }
}
