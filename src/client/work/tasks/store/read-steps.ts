/** Reads the steps and the mailbox of an unfinished task. */
import type { ByteString, Compare } from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { comparison, prefixEnd, rangeRequest } from "../../../kv/requests.ts";
import type { ReadRange } from "../../chunks.ts";
import { PATHS, type StepData } from "../state/step-format.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** The limits of a task bound the size of a page, because it has no large results of children. */
const PAGE = 1_000;

export interface StepSnapshot {
  readonly data: StepData;
  /** The highest modification revision on the first page. Everything that was written until then was read. */
  readonly seenRevision: number;
}

export function readerFor({ store }: TaskTypeContext, ctx: OperationContext): ReadRange {
  return async (request) => (await ctx.race(store.range(request, ctx.callOptions()))).kvs;
}

/**
 * Leaves out the large results of children.
 * @param root the prefix of the task's keys
 */
export async function readSteps(read: ReadRange, root: ByteString, under: ByteString = ""): Promise<StepSnapshot> {
  const data: StepData = new Map();
  const rangeEnd = under === "" ? root + PATHS.largeResults : prefixEnd(root + under);
  let seenRevision: number | undefined;
  for (let from = `${root}${under}`; ; ) {
    const kvs = await read(rangeRequest(from, { rangeEnd, limit: PAGE, maxCount: 0 }));
    seenRevision ??= Math.max(0, ...kvs.map(({ modRevision }) => modRevision));
    for (const { key, value } of kvs) data.set(key.slice(root.length), value);
    if (kvs.length < PAGE) return { data, seenRevision };
    from = `${kvs.at(-1)?.key}\0`;
  }
}

/**
 * Returns a comparison that holds until the task is sent another message. Call it before `readSteps`, between whose pages
 * a message could arrive.
 */
export async function guardMailbox(
  read: ReadRange,
  root: ByteString,
): Promise<{ readonly unchanged: Compare; readonly isEmpty: boolean }> {
  const key = root + PATHS.totals;
  const [kv] = await read(rangeRequest(key, { keysOnly: true }));
  return { unchanged: comparison(key, { modRevision: kv?.modRevision ?? 0 }), isEmpty: kv === undefined };
}
