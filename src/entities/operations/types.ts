/**
 * Finds and sums up entity types. No key registers a type, and an application can have its own keys under `entity/` and its
 * own task type `x/sends`. A name is therefore a type only if it has a record, or a message, in the stored format.
 */
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { keyIdOf } from "../../client/kv/encryption.ts";
import { readableNames } from "../../client/kv/list-names.ts";
import { getPrefixOp, readNamed } from "../../client/kv/multi-read.ts";
import { prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { asEncrypted, tasksToShow } from "../../work/operations/encryption.ts";
import type { Operator } from "../../work/operations/operator.ts";
import { typeRow } from "../../work/operations/views/counts.ts";
import { MAX_COUNT, mapBatched, namesOf, nullIfDenied } from "../../work/operations/views/names.ts";
import type { TaskPageEntry } from "../../work/tasks/admin/listing/page-details.ts";
import { messageTypeOf, wakeTypeOf } from "../background/task-types.ts";
import { EntityKeys } from "../store/keys.ts";
import type { EntityMessage } from "../types.ts";

export interface EntityTypeRow {
  readonly name: string;
  /** The stored entities. */
  readonly count: number;
  readonly isLowerBound: boolean;
  /** Null if the user may not read the type's tasks. */
  readonly work: {
    /** The calls of `start()` that are running. */
    readonly workers: number;
    readonly pendingMessages: number;
    readonly failedMessages: number;
    readonly isLowerBound: boolean;
    readonly alarmsType: string;
    readonly messagesType: string;
  } | null;
}

export interface EntityTypes {
  readonly names: readonly string[];
  /** Set if the search has stopped among other keys. */
  readonly isTruncated: boolean;
}

export interface TypeSearch {
  /** Limits the search among an application's own keys; default: none. */
  readonly maxRequests?: number;
  /** Whether to find the types that have messages, but no entity yet; default true. */
  readonly withMessages?: boolean;
}

const ROOT = "entity/";
const STATES = "state/";
const RECORD = /^\{"format":\d+,"now":\d.*\}\n/s;
const DIGEST = /^[\da-f]{32}$/;
/** One damaged record must not hide its type. */
const SAMPLE = 3;
const PAGE_KEYS = 200;

export async function listEntityTypes(
  operator: Operator,
  { maxRequests = Number.POSITIVE_INFINITY, withMessages = true }: TypeSearch = {},
): Promise<EntityTypes> {
  const stored = await namesWithStates(operator, maxRequests).catch(async (error: unknown) => {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    using ctx = new OperationContext(operator.q.store.clock, operator.call);
    return { names: await Array.fromAsync(readableNames(operator.q.store, "entity", ctx)), isTruncated: false };
  });
  const served = withMessages ? await namesWithTasks(operator).catch(nullIfDenied) : null;
  const names = await entityTypesAmong([...new Set([...stored.names, ...(served ?? [])])].sort(), operator);
  return { names, isTruncated: stored.isTruncated };
}

/** Returns the names whose task types exist. Not all of them need be entity types. */
export async function namesWithTasks(operator: Operator): Promise<string[]> {
  const names = (await namesOf("task", operator)).flatMap((type) => {
    const name = type.slice(0, Math.max(0, type.lastIndexOf("/")));
    return type === wakeTypeOf(name) || type === messageTypeOf(name) ? [name] : [];
  });
  return [...new Set(names)];
}

/** Leaves out the types that the user may not read. */
export async function entityTypesAmong(names: readonly string[], operator: Operator): Promise<string[]> {
  const isType = await mapBatched(names, (name) =>
    isEntityType(name, operator).catch((error: unknown) => {
      if (!hasCode(error, "PERMISSION_DENIED", "INVALID_ARGUMENT")) throw error;
      return false;
    }),
  );
  return names.filter((_, at) => isType[at]);
}

/** @throws QuorateError `INVALID_ARGUMENT`, `PERMISSION_DENIED` */
export async function isEntityType(name: string, operator: Operator): Promise<boolean> {
  const keys = new EntityKeys(name);
  const exists = { countOnly: true, maxCount: 1 };
  const reads = {
    records: getPrefixOp(keys.states, { limit: SAMPLE, maxCount: 0 }),
    marks: [getPrefixOp(keys.format, exists), getPrefixOp(`${keys.prefix}secrets/`, exists)],
  };
  const { records, marks } = await readNamed(operator.q.store, reads, operator.call);
  const isMarked = marks.some(({ count }) => count > 0);
  if (records.kvs.some(({ value }) => (keyIdOf(value) === undefined ? RECORD.test(value) : isMarked))) return true;
  const type = tasksToShow(operator).type(messageTypeOf(name));
  const page = await type.page({ ...operator.call, limit: 1, details: true }).catch(nullIfDenied);
  return page?.tasks.some(isMessageTask) === true;
}

function isMessageTask({ key = "", input }: TaskPageEntry): boolean {
  return DIGEST.test(key) && (isMessage(input) || input === undefined || asEncrypted(input) !== undefined);
}

export function isMessage(input: unknown): input is EntityMessage {
  const { from, key, method } = Object(input) as Partial<EntityMessage>;
  return [from?.type, from?.key, key, method].every((part) => typeof part === "string");
}

/** Skips from one name's `state/` to the next, and reads other keys by the page. */
async function namesWithStates({ q, call }: Operator, maxRequests: number): Promise<EntityTypes> {
  const [names, rangeEnd] = [[] as string[], prefixEnd(ROOT)];
  let from: ByteString = ROOT;
  for (let requests = 0; requests < maxRequests; requests++) {
    const request = rangeRequest(from, { rangeEnd, limit: PAGE_KEYS, keysOnly: true, maxCount: 0 });
    const { kvs, more } = await q.store.range(request, call);
    for (const { key } of kvs) {
      if (key < from) continue;
      const end = key.indexOf("//", ROOT.length);
      const prefix = key.slice(0, end + 2);
      if (end < 0) from = `${key}\0`;
      else if (key < prefix + STATES) from = prefix + STATES;
      else from = prefixEnd(prefix);
      if (end >= 0 && key.startsWith(prefix + STATES)) names.push(textOf(key.slice(ROOT.length, end)));
    }
    if (!more) return { names, isTruncated: false };
  }
  return { names, isTruncated: true };
}

export async function entityTypeRow(name: string, operator: Operator): Promise<EntityTypeRow> {
  const [alarmsType, messagesType] = [wakeTypeOf(name), messageTypeOf(name)];
  const reads = { states: getPrefixOp(new EntityKeys(name).states, { countOnly: true, maxCount: MAX_COUNT }) };
  const [{ states }, messages] = await Promise.all([
    readNamed(operator.q.store, reads, operator.call),
    typeRow(messagesType, operator).catch(nullIfDenied),
  ]);
  const work = messages && {
    workers: messages.workers,
    pendingMessages: messages.counts.blocked + messages.counts.waiting + messages.counts.running,
    failedMessages: messages.counts.failed,
    isLowerBound: messages.lowerBounds.some((state) => state !== "done"),
    alarmsType,
    messagesType,
  };
  return { name, count: states.count, isLowerBound: states.count === MAX_COUNT, work };
}
