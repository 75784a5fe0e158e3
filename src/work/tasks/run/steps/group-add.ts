/**
 * Submits the items of an `add` exactly once.
 *
 *     the function ─▶ its items, in chunks ─▶ the cursor ─▶ a batch of members, with the cursor and the head ─▶ the step
 *                                                             ▲                                            │
 *                                                             └────────────────────────────────────────────┘
 *
 * Every write is under the parent's claim. A run that finds the cursor continues there, and does not call the function.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { malformed } from "../../../../client/kv/errors.ts";
import { putOp, rangeRequest } from "../../../../client/kv/requests.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { CHUNK_BYTES } from "../../../storage/chunks.ts";
import { type AddCursor, cursorPathOf, itemPathsOf } from "../../format/steps/added-items.ts";
import type { Step, StepWrites } from "../../format/steps/step-format.ts";
import { followersBelow } from "../../format/task/ending-notice.ts";
import { decodeHead, idOfMember, memberAt } from "../../format/task/group-format.ts";
import { encodeJson } from "../../format/task/record.ts";
import type { StepLog } from "../log/step-log.ts";
import type { AddPacer } from "./add-pacer.ts";
import { type ChildType, whileStoreIsFull } from "./children.ts";
import { type PackedItems, unpackItems } from "./group-items.ts";
import type { StepRunner } from "./step-runner.ts";

/** More never fit in one transaction. */
const MAX_BATCH = 256;
/** About what the keys of an unfinished member take of the quota, besides its input. */
const MEMBER_OVERHEAD_BYTES = 800;

interface Target {
  readonly type: ChildType;
  /** Its ID. */
  readonly group: string;
  readonly pacer: AddPacer;
  readonly isCancelled: () => boolean;
}

export function readCursor(log: StepLog, step: Step): AddCursor | undefined {
  const path = cursorPathOf(step);
  const stored = log.data.get(path);
  return stored === undefined ? undefined : (decodeJson(path, stored) as AddCursor);
}

/** Stores the start of the step with the cursor, so that a retry or a rewind sees both. */
export async function storeItems(
  log: StepLog,
  step: Step,
  { type, count, packed }: PackedItems,
  effects: Step["effects"],
): Promise<AddCursor> {
  const cursor = { type, count, submitted: 0, chunks: Math.ceil(packed.length / CHUNK_BYTES), effects };
  const chunkAt = (at: number): ByteString => packed.slice(at * CHUNK_BYTES, (at + 1) * CHUNK_BYTES);
  log.putAhead(itemPathsOf(step, cursor.chunks).map((path, at) => new Map([[path, chunkAt(at)]])));
  await log.write({ step: { ...step, state: "reset" }, writes: new Map([[cursorPathOf(step), encodeJson(cursor)]]) });
  return cursor;
}

/** Call it just before the step is stored, whose request these deletions share if they are few. */
export function deleteItems(log: StepLog, step: Step, { chunks }: AddCursor): void {
  log.putAhead(itemPathsOf(step, chunks).map((path) => new Map([[path, null]])));
}

/** Returns how many items are submitted. They are fewer than all if the run must stop, or the group is cancelled. */
export async function submitItems(
  runner: StepRunner,
  step: Step,
  cursor: AddCursor,
  { type, group, pacer, isCancelled }: Target,
): Promise<number> {
  let { submitted } = cursor;
  if (submitted === cursor.count || isCancelled()) return submitted;
  const { log, delivery, typeContext } = runner.parts;
  const { keys } = type.typeContext;
  const chunks = itemPathsOf(step, cursor.chunks);
  const packed = chunks.map((path) => log.data.get(path)).join("");
  const items = unpackItems(cursorPathOf(step), packed, delivery.value.labels);
  const memberBytes = MEMBER_OVERHEAD_BYTES + packed.length / cursor.count;
  if (items.length !== cursor.count) throw malformed(`the items of the step ${JSON.stringify(step.name)}`);
  const parent = { type: typeContext.type, id: delivery.value.id };
  const child = {
    followers: followersBelow(typeContext.type, delivery.value),
    isCleanupWork: delivery.value.isCleanupWork,
  };
  const [head] = await delivery.claim.read(rangeRequest(keys.groupHead(group)));
  let total = head === undefined ? 0 : decodeHead(head).count;
  const writesAfter = (count: number): StepWrites =>
    new Map([[cursorPathOf(step), encodeJson({ ...cursor, submitted: submitted + count })]]);
  const submitBatch = (size: number): Promise<number> => {
    const members = items.slice(submitted, submitted + size).map(({ input, options }, at) => {
      const member = memberAt(group, total + at + 1);
      return {
        id: idOfMember(member),
        input,
        options,
        child,
        write: putOp(keys.members(group, "open") + member.number, ""),
      };
    });
    return type.submitTogether(members, (count) => ({
      compare: [delivery.condition],
      success: [
        putOp(keys.groupHead(group), encodeJson({ parent, count: total + count })),
        ...log.operationsOf(writesAfter(count)),
      ],
      wakeKeys: total === 0 ? [keys.groupsMarker] : [],
    }));
  };
  while (submitted < cursor.count) {
    const wanted = Math.min(MAX_BATCH, cursor.count - submitted);
    const size = await pacer.admit({ type: type.typeContext.type, id: group }, wanted, memberBytes);
    if (!runner.mayStart || isCancelled() || runner.leavesToNextWorker()) break;
    if (size === 0 && runner.host.runState.isHandingOver) break;
    if (size === 0) continue;
    const submitting = whileStoreIsFull(runner.parts, () => submitBatch(size)).then((count) => {
      // A task that fails now archives the log's copy of the cursor.
      if (count > 0) log.onWritten(writesAfter(count));
      return count;
    });
    runner.trackSubmission(submitting);
    const count = await submitting;
    if (count === 0) {
      // Throws if the claim is lost, which is the usual reason.
      await delivery.write([]);
      throw invalidArgument(
        `task.group: the type ${JSON.stringify(type.typeContext.type)} belongs to another store; take it from the worker's client`,
      );
    }
    submitted += count;
    total += count;
    pacer.onSubmitted(count * memberBytes);
    runner.host.heartbeat();
  }
  return submitted;
}
