/** Reads the history of a task: its input, timestamps, errors and dependencies. */

import { parseStoredText } from "../../../client/codec/serialize.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { decodeJson } from "../../../client/kv/codec.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { decodeStored } from "../../queue/store/envelope.ts";
import { readChunks } from "../../storage/chunks.ts";
import { messageKeys } from "../format/stage.ts";
import { decodeBlocked, decodeHistory, isJob, withInputTypes } from "../format/task/format.ts";
import {
  type FinishedRecord,
  type History,
  historyOfJob,
  type OpenRecord,
  type TaskLocation,
  type TaskRecord,
  type TaskReference,
} from "../format/task/record.ts";
import { sightings } from "./outcome.ts";
import type { TaskTypeContext } from "./type-context.ts";

export function readHistory(
  typeContext: TaskTypeContext,
  id: string,
  record: TaskRecord,
  ctx: OperationContext,
): Promise<History> {
  if (record.state === "open") return readOpenHistory(typeContext, id, record, ctx);
  return readFinishedHistory(typeContext, id, record, ctx);
}

export async function readFinishedHistory(
  { store, keys }: TaskTypeContext,
  id: string,
  record: FinishedRecord,
  ctx: OperationContext,
): Promise<History> {
  if (record.state === "done" && record.history !== undefined) return record.history;
  const { kvs } = await ctx.race(store.range(rangeRequest(keys.history(record.state, id)), ctx.callOptions()));
  const seenAt = sightings.get(record)?.seenAt ?? Number.POSITIVE_INFINITY;
  return decodeHistory(kvs.find(({ createRevision }) => createRevision <= seenAt));
}

/** Reads an unfinished task's history, omitting what is malformed or was deleted meanwhile. */
export async function readOpenHistory(
  typeContext: TaskTypeContext,
  id: string,
  record: TaskLocation & Pick<OpenRecord, "errors">,
  ctx: OperationContext,
  { skipLargeInput = false }: { readonly skipLargeInput?: boolean } = {},
): Promise<History> {
  const { store, keys, layout } = typeContext;
  const { priority, messageId, errors } = record;
  const candidates = [...messageKeys(typeContext, id, record).keys()];
  const found = await readKeys(store, [keys.blocked(id), keys.after(id), ...candidates], ctx);
  const [blocked, released] = [found.get(keys.blocked(id)), found.get(keys.after(id))];
  const message = found.get(candidates.find((key) => found.has(key)) ?? "");
  const known = { errors, startedAt: errors?.at(-1)?.startedAt };
  if (message === undefined) return known;
  try {
    const after =
      blocked === undefined
        ? released && (decodeJson(released.key, released.value) as readonly TaskReference[])
        : decodeBlocked(blocked.key, blocked.value).after;
    const { envelope, payload } = decodeStored(message.key, message.value);
    const { c: count = 0, at } = envelope;
    if (count > 0 && skipLargeInput) return { ...known, after, submittedAt: at };
    const whole = count === 0 ? payload : await chunksAt(typeContext, layout.chunks(messageId), count, ctx);
    const job = withInputTypes(decodeJson(message.key, whole), whole);
    return { ...known, after, ...(isJob(job) && historyOfJob(job, at, priority)) };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return known;
  }
}

/** Returns null if the input was not retained, or was deleted meanwhile. */
export async function readInput(
  typeContext: TaskTypeContext,
  { input, chunks }: History,
  ctx: OperationContext,
): Promise<{ readonly input: unknown } | null> {
  if (input !== undefined) return { input: input === "" ? undefined : parseStoredText(input) };
  if (chunks === undefined) return null;
  try {
    return {
      input: parseStoredText(
        textOf(await chunksAt(typeContext, typeContext.keys.inputChunks(chunks.messageId), chunks.count, ctx)),
      ),
    };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return null;
  }
}

function chunksAt(
  { store }: TaskTypeContext,
  prefix: ByteString,
  count: number,
  ctx: OperationContext,
): Promise<ByteString> {
  return readChunks(async (request) => (await ctx.race(store.range(request, ctx.callOptions()))).kvs, prefix, count);
}
