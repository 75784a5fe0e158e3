/** Counts the members of a group that were deleted from a full store, or that a legacy process has ended. */

import type { Store } from "../../../../client/connection/store.ts";
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { comparison } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { commitAll } from "../../../storage/bulk.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { decodeRecord, isOpenValue } from "../../format/task/format.ts";
import { type Group, memberIdAt, recountOps } from "../../format/task/group-format.ts";
import { unfinishedOp } from "../../store/steps/groups.ts";

const MEMBERS_PER_PAGE = 64;

/** Tests the first unfinished members, and continues while it finds ended ones. The others come first sooner or later. */
export async function repairCounts(store: Store, group: Group, ctx: OperationContext): Promise<void> {
  const keys = keysOf(group);
  const idOf = ({ key }: KeyValue): string => memberIdAt(group.id, key);
  const recordOf = (kv: KeyValue): ByteString => keys.record(idOf(kv));
  for (;;) {
    const { open } = await readNamed(store, { open: unfinishedOp(group, { limit: MEMBERS_PER_PAGE }) }, ctx);
    if (open.kvs.length === 0) return;
    const records = await readKeys(store, open.kvs.map(recordOf), ctx);
    const writes = open.kvs.flatMap((kv) => {
      const record = records.get(recordOf(kv));
      if (record !== undefined && isOpenValue(record.value)) return [];
      const state = record === undefined ? "cancelled" : decodeRecord(record.key, record.value).state;
      const compare = [
        comparison(kv.key, { modRevision: kv.modRevision }),
        comparison(recordOf(kv), { modRevision: record?.modRevision ?? 0 }),
      ];
      return [{ request: { compare, success: recountOps(keys, idOf(kv), state), failure: [] } }];
    });
    if ((await commitAll(store, writes, ctx)) === 0) return;
  }
}
