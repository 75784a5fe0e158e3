/**
 * Bounds what a task takes into its next run. Each write here leaves the task consistent, so the holder may crash
 * before the continuation.
 */

import type { ByteString } from "../../../../shared/wire/kv.ts";
import {
  EMPTY_STREAM,
  headsIn,
  MAX_STREAM_BYTES,
  MAX_STREAM_ENTRIES,
  OUTPUTS,
  type StoredEntry,
  usageOf,
} from "../../format/steps/output-format.ts";
import { isRequest, requestOf, withoutReply } from "../../format/steps/request-format.ts";
import {
  decodeItem,
  PATHS,
  pendingIn,
  type StepWrites,
  stepsIn,
  totalsOf,
  valueBytesOf,
} from "../../format/steps/step-format.ts";
import { encodeJson } from "../../format/task/record.ts";
import { isUnnumbered } from "../../legacy/old-steps.ts";
import type { StepLog } from "./step-log.ts";

const KEPT_MESSAGE_IDS = 1_000;
const KEPT_REQUESTS = 1_000;
const KEPT_REPLY_BYTES = 4 << 20;
const KEYS_PER_WRITE = 64;

/** Deletes old message IDs, replies and stream entries. Returns the writes to commit with the continuation. */
export async function prepareContinuation(log: StepLog, messageId: string): Promise<StepWrites> {
  await log.flush();
  await markChildren(log, messageId);
  await trimStreams(log);
  if (!log.data.has(PATHS.totals)) return new Map();
  await log.read(PATHS.incoming);
  const received = { ...totalsOf(log.data.get(PATHS.totals)) };
  for (const [path, stored] of log.data) {
    if (!path.startsWith(PATHS.allMessages)) continue;
    received.messages--;
    received.bytes -= valueBytesOf(stored);
  }
  await trimMessageIds(log, received.messages - KEPT_MESSAGE_IDS);
  await trimRequests(log);
  return new Map([[PATHS.received, encodeJson(received)]]);
}

/** A child's ID begins with its run, and all runs of a message begin with its ID, so the markers do not grow with the runs. */
async function markChildren(log: StepLog, messageId: string): Promise<void> {
  const run = log.run.startsWith(messageId) ? messageId : log.run;
  const paths = new Set(stepsIn(log.data).flatMap(({ child }) => (child ? [PATHS.children(child.type, run)] : [])));
  await Promise.all([...paths].filter((path) => !log.data.has(path)).map((path) => log.put(new Map([[path, ""]]))));
}

async function trimMessageIds(log: StepLog, firstKept: number): Promise<void> {
  const pending = new Set(pendingIn(log.data).map(({ id }) => PATHS.messageId(id)));
  const { messages } = totalsOf(log.data.get(PATHS.totals));
  const writes: [ByteString, ByteString | null][] = [];
  for (const [path, number] of log.data) {
    if (!path.startsWith(PATHS.messageIds) || pending.has(path) || isRequest(number)) continue;
    // Such an ID ages from now.
    if (isUnnumbered(number)) writes.push([path, String(messages)]);
    else if (Number(number) < firstKept) writes.push([path, null]);
  }
  while (writes.length > 0) await log.put(new Map(writes.splice(0, KEYS_PER_WRITE)));
}

/**
 * Ends the requests that this run has received but not answered: the next run must not handle them again. Drops old replies,
 * but none of this run, which their callers may not have read yet.
 */
async function trimRequests(log: StepLog): Promise<void> {
  const newestFirst = [...log.data]
    .flatMap(([path, stored]) => {
      const request = path.startsWith(PATHS.messageIds) ? requestOf(path, stored) : undefined;
      return request === undefined ? [] : [{ path, request }];
    })
    .sort(({ request: a }, { request: b }) => b.fence - a.fence || b.started - a.started);
  if (newestFirst.length === 0) return;
  const ofThisRun = new Set(stepsIn(log.data).map(({ message }) => message && PATHS.messageId(message.id)));
  // `retry({ from })` returns requests to the mailbox.
  const pending = new Set(pendingIn(log.data).map(({ id }) => PATHS.messageId(id)));
  const writes: [ByteString, ByteString | null][] = [];
  let bytes = 0;
  for (const [at, { path, request }] of newestFirst.entries()) {
    bytes += request.value.length;
    if (pending.has(path)) continue;
    if (request.state === "received") writes.push([path, withoutReply(request, "unanswered")]);
    else if (ofThisRun.has(path)) continue;
    else if (at >= KEPT_REQUESTS) writes.push([path, null]);
    else if (bytes > KEPT_REPLY_BYTES && request.value !== "") writes.push([path, withoutReply(request, "dropped")]);
  }
  while (writes.length > 0) await log.put(new Map(writes.splice(0, KEYS_PER_WRITE)));
}

/** Leaves the next run half of the limits. Trims to a quarter, so that few continuations have to read the entries. */
async function trimStreams(log: StepLog): Promise<void> {
  const heads = headsIn(log.data);
  let { entries, bytes } = usageOf(heads);
  const isWithin = (share: number): boolean =>
    entries <= MAX_STREAM_ENTRIES * share && bytes <= MAX_STREAM_BYTES * share;
  if (isWithin(1 / 2)) return;
  const oldestFirst = Array.from(await log.readEntries(), ([path, stored]) => ({
    path,
    size: path.length + stored.length,
    order: decodeItem<StoredEntry>(path, stored).order,
  })).sort((a, b) => a.order - b.order);
  let writes = new Map<ByteString, ByteString | null>();
  for (const { path, size } of oldestFirst) {
    entries--;
    bytes -= size;
    const name = OUTPUTS.nameOf(path);
    const before = heads.get(name) ?? EMPTY_STREAM;
    const head = { ...before, dropped: before.dropped + 1, bytes: before.bytes - size };
    heads.set(name, head);
    writes.set(path, null).set(OUTPUTS.head(name), encodeJson(head));
    if (isWithin(1 / 4)) break;
    if (writes.size < KEYS_PER_WRITE) continue;
    await log.put(writes);
    writes = new Map();
  }
  await log.put(writes);
}
