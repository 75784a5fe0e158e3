/** Reads the steps and the mailbox of an unfinished task. */
import type { ByteString, KeyValue, RangeRequest } from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { prefixEnd, rangeRequest } from "../../../kv/requests.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { PATHS, type StepData } from "./format.ts";

/** The limits of a task bound the size of a page. */
const PAGE = 1_000;

export type ReadRange = (request: RangeRequest) => Promise<readonly KeyValue[]>;

export interface StepSnapshot {
  readonly data: StepData;
  /** The modification revision of the mailbox's totals, or 0. It changes with every message. */
  readonly mailboxRevision: number;
  /** The highest modification revision on the first page. Everything that was written until then was read. */
  readonly seenRevision: number;
}

export function readerFor({ store }: TaskTypeContext, ctx: OperationContext): ReadRange {
  return async (request) => (await ctx.race(store.range(request, ctx.callOptions()))).kvs;
}

/** @param root the prefix of the task's keys */
export async function readSteps(read: ReadRange, root: ByteString, under: ByteString = ""): Promise<StepSnapshot> {
  const data: StepData = new Map();
  const rangeEnd = prefixEnd(`${root}${under}`);
  let mailboxRevision = 0;
  let seenRevision: number | undefined;
  for (let from = `${root}${under}`; ; ) {
    const kvs = await read(rangeRequest(from, { rangeEnd, limit: PAGE, maxCount: 0 }));
    seenRevision ??= Math.max(0, ...kvs.map(({ modRevision }) => modRevision));
    for (const { key, value, modRevision } of kvs) {
      const path = key.slice(root.length);
      data.set(path, value);
      if (path === PATHS.totals) mailboxRevision = modRevision;
    }
    if (kvs.length < PAGE) return { data, mailboxRevision, seenRevision };
    from = `${kvs.at(-1)?.key}\0`;
  }
}
