/**
 * The history of a finished task: its input, timestamps, errors and dependencies. It shares the record's lease.
 *
 *     t/<id>            the record; holds a successful task's history if that is small, which saves a write
 *     n/<state>/<id>    any other history; these keys also index the failed and cancelled tasks
 *     y/<msg>/<n>       chunks of a failed task's large input, written before the record
 */
import { byteStringOfText, textOf } from "../../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId, RequestOp } from "../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { decodeJson } from "../../../kv/codec.ts";
import { hex } from "../../../kv/ordered-ids.ts";
import { getOp, putOp, rangeAt, rangeRequest } from "../../../kv/requests.ts";
import { readChunks } from "../../chunks.ts";
import { decodeStored } from "../../queue/envelope.ts";
import { type TaskKeys } from "../state/keys.ts";
import { possibleKeys } from "../state/location.ts";
import type { FinishedRecord } from "../state/record.ts";
import {
  encodeJson,
  type History,
  type Job,
  MAX_INLINE_BYTES,
  type OpenRecord,
  type TaskLocation,
} from "../state/record.ts";
import { decodeBlocked, type TaskReference } from "./dependencies.ts";
import type { TaskTypeContext } from "./type-context.ts";

/**
 * Maximum size of the input that is retained for a done or cancelled task. A failed task retains its whole input and
 * dependency list, because a retry needs them.
 */
const MAX_INPUT_BYTES = 4_096;
const MAX_DEPENDENCY_BYTES = 131_072;
const CHUNK_BYTES = 262_144;

/** The writes that finish a task. */
export interface FinishWrites {
  /** Input chunks, which must be written before `commit`, each in its own request. */
  readonly chunks: readonly RequestOp[];
  readonly commit: readonly RequestOp[];
}

export function finishWrites(
  keys: TaskKeys,
  { id, token }: { readonly id: string; readonly token: ByteString },
  record: FinishedRecord,
  history: History,
  lease: LeaseId,
): FinishWrites {
  const isFailed = record.state === "failed";
  const chunks: RequestOp[] = [];
  const { input = "", after } = history;
  if (input.length > MAX_INPUT_BYTES || byteStringOfText(input).length > MAX_INPUT_BYTES) {
    const bytes = isFailed ? byteStringOfText(input) : "";
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
      chunks.push(
        putOp(`${keys.inputChunks(token)}${hex(chunks.length, 4)}`, bytes.slice(at, at + CHUNK_BYTES), lease),
      );
    }
    history = { ...history, input: undefined, chunks: isFailed ? { token, count: chunks.length } : undefined };
  }
  if (isFailed) history = { ...history, run: history.run ?? token };
  else if (history.trace !== undefined || history.run !== undefined) {
    history = { ...history, trace: undefined, run: undefined };
  }
  if (!isFailed && after !== undefined) {
    let bytes = 0;
    const fits = (reference: TaskReference): boolean => {
      bytes += encodeJson(reference).length;
      return bytes <= MAX_DEPENDENCY_BYTES;
    };
    history = { ...history, after: after.filter(fits) };
  }
  if (record.state === "done") {
    const { state, result, attempts, apart } = record;
    const whole = encodeJson({ state, result, attempts, apart, history });
    if (whole.length <= MAX_INLINE_BYTES) return { chunks, commit: [putOp(keys.record(id), whole, lease)] };
  }
  const commit = [
    putOp(keys.record(id), encodeJson(record), lease),
    putOp(keys.history(record.state, id), encodeHistory(history, isFailed), lease),
  ];
  return { chunks, commit };
}

/** The part of a history that comes from the task's message. */
export function historyOfJob(job: Job, submittedAt: number, priority: number): History {
  const { key, attempts, trace, parent, run } = job;
  const input = job.input === undefined ? "" : JSON.stringify(job.input);
  return { input, submittedAt, priority, key, attempts, trace, parent, run };
}

/** A client of an earlier release would retry a task without its steps or its parent, so it must not find the input. */
function encodeHistory(history: History, isFailed: boolean): ByteString {
  if (!isFailed || (history.stepBytes === undefined && history.parent === undefined)) return encodeJson(history);
  const { input, chunks, ...others } = history;
  return encodeJson({ ...others, hidden: { input, chunks } });
}

export function decodeHistory(kv: KeyValue | undefined): History {
  const stored = kv && (decodeJson(kv.key, kv.value) as (History & { readonly hidden?: History }) | null);
  const { hidden, ...history } = stored ?? {};
  return { ...history, ...hidden };
}

export async function readFinishedHistory(
  { store, keys }: TaskTypeContext,
  id: string,
  record: FinishedRecord,
  ctx: OperationContext,
): Promise<History> {
  if (record.state === "done" && record.history !== undefined) return record.history;
  const { kvs } = await ctx.race(store.range(rangeRequest(keys.history(record.state, id)), ctx.callOptions()));
  return decodeHistory(kvs[0]);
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
  const { priority, token, errors } = record;
  const messageKeys = possibleKeys(typeContext, id, record).map(({ key }) => key);
  const success = [keys.blocked(id), keys.after(id), ...messageKeys].map((key) => getOp(key));
  const { responses } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
  const [blocked, released, ...messages] = success.map((_, at) => rangeAt(responses, at).kvs[0]);
  const message = messages.find((kv) => kv !== undefined);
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
    const job = decodeJson(
      message.key,
      count === 0 ? payload : await chunksAt(typeContext, layout.chunks(token), count, ctx),
    );
    return { ...known, after, ...historyOfJob(Object(job) as Job, at, priority) };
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
  if (input !== undefined) return { input: input === "" ? undefined : JSON.parse(input) };
  if (chunks === undefined) return null;
  try {
    return {
      input: JSON.parse(
        textOf(await chunksAt(typeContext, typeContext.keys.inputChunks(chunks.token), chunks.count, ctx)),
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
