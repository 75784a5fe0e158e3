/**
 * Reads the results of a group's done members, a page at a time.
 *
 * Members are numbered without gaps, and each that is not done has a key that outlasts it. So a number that has neither
 * a record nor such a key is a done member that has expired. A member without a record cannot be retried, so that test
 * needs no snapshot.
 */

import { asTransfer } from "../../../../client/context/admission.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import { type NextRead, scanValues } from "../../../../client/kv/value-scan.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { resultNotStored } from "../../../../shared/arguments/result.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { decodeRecord } from "../../format/task/format.ts";
import {
  decodeHead,
  groupNameOf,
  idOfMember,
  MEMBER_STATES,
  memberAt,
  memberOf,
} from "../../format/task/group-format.ts";
import { chunkRangeOf } from "../../format/task/large-value.ts";
import type { FinishedRecord } from "../../format/task/record.ts";
import { parseResult, readResult } from "../outcome.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { unfinishedOp } from "./groups.ts";

/** A done member of a group. */
export interface GroupResult<Out> {
  readonly id: string;
  readonly result: Out;
}

interface DoneMember {
  readonly id: string;
  readonly record: Extract<FinishedRecord, { readonly state: "done" }>;
}

/** The numbers from `from` to just before `to`. */
type Gap = readonly [from: number, to: number];

/** Each takes three reads, and etcd allows 128 operations in a transaction. */
const GAPS_PER_READ = 40;

/**
 * @param typeContext that of the members
 * @throws QuorateError `TASK_UNKNOWN`, `RESULT_NOT_STORED`
 */
export async function* readResults(
  typeContext: TaskTypeContext,
  group: string,
  ctx: OperationContext,
): AsyncGenerator<GroupResult<unknown>, void, undefined> {
  const { store, keys } = typeContext;
  const end = 1 + (await countAndCheck(typeContext, group, ctx));
  if (end === 1) return;
  const recordAt = (number: number): string => keys.record(idOfMember(memberAt(group, number)));
  const nextRead = (): ReturnType<OperationContext["callOptions"]> => {
    ctx.throwIfDone();
    return ctx.callOptions();
  };
  let next = 1;
  for await (const { kvs } of scanValues(store, { key: recordAt(1), rangeEnd: recordAt(end) }, {}, nextRead)) {
    const gaps: Gap[] = [];
    const found = kvs.flatMap(({ key, value }) => {
      const id = textOfPart(key.slice(keys.records.length));
      const member = memberOf(id);
      if (member === undefined) return [];
      const number = Number(member.number);
      if (number > next) gaps.push([next, number]);
      next = number + 1;
      return [{ id, record: decodeRecord(key, value) }];
    });
    await refuseExpired(typeContext, group, gaps, ctx);
    const done = found.flatMap(({ id, record }) => (record.state === "done" ? [{ id, record }] : []));
    for await (const [{ id, record }, text] of withSeparateResults(typeContext, done, nextRead))
      yield { id, result: await resultOf(typeContext, group, { id, record }, text, ctx) };
  }
  if (next < end) await refuseExpired(typeContext, group, [[next, end]], ctx);
}

/** Returns the number of members, and warns if results are still to come. */
async function countAndCheck(
  { store, keys, type }: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<number> {
  const reads = {
    head: getOp(keys.groupHead(id)),
    open: unfinishedOp({ type, id }),
    stop: getOp(keys.groupStop(id), { keysOnly: true }),
  };
  const { head, open, stop } = await readNamed(store, reads, ctx);
  if (head.kvs[0] === undefined) return 0;
  const { count, isCancelled, parent } = decodeHead(head.kvs[0]);
  if (open.kvs.length > 0 && isCancelled !== true && stop.kvs.length === 0) {
    const subject = `task ${JSON.stringify(parent.type)}: results() of the group ${JSON.stringify(groupNameOf(id))}`;
    logOf(store.clock).warnOnce(
      `${subject} skips the unfinished members of the task ${parent.id}: first await settled(), or cancel() the group`,
      "QUORATE_GROUP_UNSETTLED",
      `early results in task ${parent.type}`,
      { taskType: parent.type, taskId: parent.id },
    );
  }
  return count;
}

/** Adds the value of each member's key `result`, if it has one. Those keys have the order of the members, and are read in pages. */
async function* withSeparateResults(
  { store, keys }: TaskTypeContext,
  members: readonly DoneMember[],
  nextRead: NextRead,
): AsyncGenerator<readonly [DoneMember, ByteString | undefined], void, undefined> {
  const wanted = members.flatMap(({ id, record }) => (record.apart === true ? [keys.result(id)] : []));
  const range = { key: wanted[0] ?? "", rangeEnd: `${wanted.at(-1)}\0` };
  const pages = scanValues(store, range, {}, () => asTransfer(nextRead()));
  let [values, readUpTo] = [new Map<ByteString, ByteString>(), ""];
  for (const member of members) {
    const key = keys.result(member.id);
    while (member.record.apart === true && readUpTo < key) {
      const kvs = (await pages.next()).value?.kvs ?? [];
      values = new Map(kvs.map((kv) => [kv.key, kv.value]));
      readUpTo = kvs.at(-1)?.key ?? range.rangeEnd;
    }
    yield [member, values.get(key)];
  }
}

async function resultOf(
  { store, keys, codec, type }: TaskTypeContext,
  group: string,
  { id, record }: DoneMember,
  text: ByteString | undefined,
  ctx: OperationContext,
): Promise<unknown> {
  const stored =
    text !== undefined && chunkRangeOf(keys.result(id), text) === null
      ? parseResult(keys.result(id), text)
      : await readResult(store, keys, id, record, ctx.callOptions()).catch((error: unknown) => {
          throw hasCode(error, "TASK_UNKNOWN") ? expired(type, group) : error;
        });
  const description = `the result of task ${id}`;
  if ("problem" in stored) throw resultNotStored(description, stored);
  return await codec.read(stored.result, description);
}

async function refuseExpired(
  { store, keys, type }: TaskTypeContext,
  group: string,
  gaps: readonly Gap[],
  ctx: OperationContext,
): Promise<void> {
  for (const batch of batchesOf(gaps, GAPS_PER_READ)) {
    const reads = batch.flatMap(([from, to]) =>
      MEMBER_STATES.map((state) => {
        const keyAt = (number: number): string => keys.members(group, state) + memberAt(group, number).number;
        return getOp(keyAt(from), { rangeEnd: keyAt(to), countOnly: true });
      }),
    );
    const { counts } = await readNamed(store, { counts: reads }, ctx);
    const notDone = counts.reduce((sum, { count }) => sum + count, 0);
    if (notDone < batch.reduce((sum, [from, to]) => sum + to - from, 0)) throw expired(type, group);
  }
}

function expired(type: string, group: string): QuorateError {
  const message =
    `the results of the group ${JSON.stringify(groupNameOf(group))} are incomplete, because a done member has expired or was deleted: ` +
    `raise keepMs or keepLatest of the type ${JSON.stringify(type)}, or let the members write their results to your database`;
  return new QuorateError("TASK_UNKNOWN", GrpcStatus.notFound, message);
}
