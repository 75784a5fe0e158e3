/** Shows and erases stored entities. Unlike the library's `read()`, a view does not wait for a prepared transaction. */
import { parseStoredText } from "../../client/codec/serialize.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { identifier } from "../../client/kv/names.ts";
import { getOp, prefixRange } from "../../client/kv/requests.ts";
import { scanValues } from "../../client/kv/value-scan.ts";
import { registryOf } from "../../shared/arguments/classes.ts";
import { byteString, bytesOf, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { decryptBytes } from "../../work/operations/encryption.ts";
import type { Operator } from "../../work/operations/operator.ts";
import { TaskCodec } from "../../work/tasks/store/task-codec.ts";
import { describeEntity } from "../core/errors.ts";
import { decodeRecord } from "../core/record.ts";
import { eraseEntity } from "../store/erase.ts";
import { EntityKeys } from "../store/keys.ts";
import type { StoredType } from "../store/read.ts";
import { watchRecord } from "../store/scan.ts";
import { SharedReads } from "../store/shared-reads.ts";
import { refuseIfSpread } from "../store/snapshot.ts";

export interface AlarmView {
  readonly name: string;
  readonly id: string | null;
  /** In Unix milliseconds. */
  readonly at: number;
  readonly args: unknown;
  /** Why a worker could not run it. */
  readonly failure: string | null;
}

/** Values are as a task's are shown: an instance is its JSON, and the output of an unknown codec stays as it is stored. */
export type EntityView = { readonly key: string } & (
  | { readonly state: unknown; readonly changedAt: number; readonly alarms: readonly AlarmView[] }
  | { readonly unreadable: string; readonly isKeyMissing: boolean }
);

type Stored = EntityView & { readonly revision: number };

function storedType(name: string, { q: { store } }: Operator): StoredType {
  const keys = new EntityKeys(name);
  return { name, store, keys, reads: new SharedReads(store, keys) };
}

function contextOf(name: string, key: string, { q, call }: Operator): OperationContext {
  const label = describeEntity(name, identifier(key, "entity", "key"));
  return new OperationContext(q.store.clock, { ...call, label });
}

/** Returns null if the entity is not stored. */
export async function readEntity(name: string, key: string, operator: Operator): Promise<Stored | null> {
  using ctx = contextOf(name, key, operator);
  const type = storedType(name, operator);
  const found = await ctx.race(type.reads.read([getOp(type.keys.state(key))]));
  const kv = found.kvs[0]?.[0];
  if (kv !== undefined) return { ...(await viewOf(name, key, kv.value, operator)), revision: kv.modRevision };
  refuseIfSpread(found, ctx.what);
  return null;
}

/** Yields the entities whose keys start with `prefix`, in the order of their escaped keys, from the one after `after`. */
export async function* listEntities(
  name: string,
  { prefix = "", after }: { readonly prefix?: string | undefined; readonly after?: string | undefined },
  operator: Operator,
): AsyncGenerator<EntityView, void, undefined> {
  const type = storedType(name, operator);
  const { store, keys } = type;
  using ctx = new OperationContext(store.clock, operator.call);
  refuseIfSpread(await ctx.race(type.reads.read([])), `entities ${JSON.stringify(name)}`);
  const all = prefixRange(keys.state(prefix));
  const start = after === undefined ? "" : `${keys.state(after)}\0`;
  const range = start > all.key ? { ...all, key: start } : all;
  for await (const { kvs } of scanValues(store, range, {}, () => ctx.callOptions())) {
    for (const kv of kvs) {
      const key = keyOf(keys, kv);
      if (key !== undefined) yield await viewOf(name, key, kv.value, operator);
    }
  }
}

/** Returns undefined for a key that no entity can have. */
function keyOf(keys: EntityKeys, kv: KeyValue): string | undefined {
  try {
    const key = keys.keyOfState(kv.key);
    return key !== "" && keys.state(key) === kv.key ? key : undefined;
  } catch {
    return undefined;
  }
}

/** Yields the entity at once, and then the latest after each change, with null while it is not stored. */
export async function* watchEntity(
  name: string,
  key: string,
  operator: Operator,
  signal: AbortSignal,
): AsyncGenerator<EntityView | null, void, undefined> {
  const subject = describeEntity(name, identifier(key, "entity", "key"));
  for await (const value of watchRecord(storedType(name, operator), key, subject, signal))
    yield value === null ? null : await viewOf(name, key, value, operator);
}

/** Like the library's `erase()`. */
export async function eraseStored(name: string, key: string, operator: Operator): Promise<void> {
  using ctx = contextOf(name, key, operator);
  await eraseEntity(storedType(name, operator), key, ctx);
}

async function viewOf(name: string, key: string, value: ByteString, operator: Operator): Promise<EntityView> {
  const plain = decryptBytes(bytesOf(value), operator);
  if (plain === "damaged") return { key, unreadable: "encrypted, and altered or damaged", isKeyMissing: false };
  if ("keyId" in plain) return { key, unreadable: `encrypted with the key "${plain.keyId}"`, isKeyMissing: true };
  const codec = new TaskCodec(name, undefined, new Map(), registryOf(operator.q.store));
  const shown = async (text: string): Promise<unknown> =>
    text === "" ? undefined : await codec.inspect(parseStoredText(text));
  try {
    const record = decodeRecord(textOf(byteString(plain)), describeEntity(name, key));
    const alarms = record.alarms.map(async ({ name, id, at, args, failure = null }) => ({
      name,
      id: id === "" ? null : id,
      at,
      args: await shown(args),
      failure,
    }));
    return { key, alarms: await Promise.all(alarms), state: await shown(record.state), changedAt: record.now };
  } catch (error) {
    // One damaged record must not end a list.
    return { key, unreadable: messageOf(error), isKeyMissing: false };
  }
}
