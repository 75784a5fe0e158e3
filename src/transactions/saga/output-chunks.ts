/**
 * Stores the outputs that do not fit in a saga's record.
 *
 *     put chunks and the `x` key ──▶ the record refers to them ──▶ the saga ends ──▶ attach them to the record's lease, delete `x`
 *
 * Chunks have no lease until the saga ends. The `x` key is among those that every definition watches, so another process
 * attaches the chunks if their saga was ended by a process that crashed. Chunks that no record
 * refers to, because their writer crashed, expire with the others.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { hex } from "../../client/kv/ordered-ids.ts";
import { pagesFrom } from "../../client/kv/range-pages.ts";
import {
  comparison,
  deleteOp,
  deletePrefixOp,
  isAbsent,
  prefixEnd,
  putOp,
  putRequest,
  rangeRequest,
} from "../../client/kv/requests.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ByteString, KeyValue, RangeRequest, RequestOp } from "../../shared/wire/kv.ts";
import type { SessionWriter } from "../ownership.ts";
import type { OutputChunks, SagaKeySet, SagaKeys } from "./record.ts";

export type ReadRange = (request: RangeRequest) => Promise<readonly KeyValue[]>;

const CHUNK_BYTES = 512 * 1_024;
/** Keeps each range response within the size limit of every store. */
const CHUNKS_PER_READ = 4;
const CHUNKS_PER_ATTACH = 16;
/** How long the process that ends a saga has to attach its chunks, before others do. */
const OWNER_MS = 5_000;

/** Returns the writes that store `json`. Each must be conditional on the record being unchanged. */
export function* chunkWrites(
  keySet: SagaKeySet,
  { name }: OutputChunks,
  json: ByteString,
): Generator<readonly RequestOp[]> {
  for (let index = 0; index * CHUNK_BYTES < json.length; index++) {
    const chunk = json.slice(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES);
    yield [putOp(`${keySet.chunks}${name}/${hex(index, 4)}`, chunk), putOp(keySet.hasChunks, "")];
  }
}

/** Returns null if a chunk is missing. */
export async function readChunks(
  read: ReadRange,
  keySet: SagaKeySet,
  { name, bytes }: OutputChunks,
): Promise<ByteString | null> {
  const prefix = `${keySet.chunks}${name}/`;
  let json = "";
  const request = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), limit: CHUNKS_PER_READ });
  for await (const { kvs } of pagesFrom(request, async (page) => ({ kvs: await read(page) }))) {
    for (const { value } of kvs) json += value;
    if (json.length >= bytes) return json;
  }
  return null;
}

/**
 * Makes the chunks of a finished saga expire with its record, or deletes them if the record is gone. Does nothing for a
 * saga that is in progress or stuck. Any process may call it at any time.
 */
export async function expireChunks(writer: SessionWriter, keySet: SagaKeySet): Promise<void> {
  const batcher = await writer.current();
  const { record: key, chunks, hasChunks } = keySet;
  const [record] = await batcher.read(rangeRequest(key));
  if (record === undefined) {
    await writer.write({ compare: [isAbsent(key)], success: [deleteOp(hasChunks), deletePrefixOp(chunks)] });
    return;
  }
  if (record.lease === 0n) return;
  const compare = [comparison(key, { modRevision: record.modRevision })];
  const request = rangeRequest(chunks, { rangeEnd: prefixEnd(chunks), limit: CHUNKS_PER_ATTACH, keysOnly: true });
  for await (const { kvs } of pagesFrom(request, async (page) => ({ kvs: await batcher.read(page) }))) {
    const attach = kvs.map(
      (kv): RequestOp => ({ type: "put", request: { ...putRequest(kv.key, "", record.lease), ignoreValue: true } }),
    );
    const isLast = kvs.length < CHUNKS_PER_ATTACH;
    const { succeeded } = await writer.write({ compare, success: isLast ? [deleteOp(hasChunks), ...attach] : attach });
    if (!succeeded) return await expireChunks(writer, keySet);
  }
}

/** Calls `expireChunks` for the sagas whose last owner has not. */
export class LeftChunks {
  readonly #writer: SessionWriter;
  readonly #keys: SagaKeys;
  readonly #signal: AbortSignal;
  readonly #ids = new Set<string>();
  #isRunning = false;

  constructor(writer: SessionWriter, keys: SagaKeys, signal: AbortSignal) {
    this.#writer = writer;
    this.#keys = keys;
    this.#signal = signal;
  }

  /** @param isLeft whether `x` is the saga's only status key */
  update(id: string, isLeft: boolean): void {
    if (isLeft) this.#ids.add(id);
    else this.#ids.delete(id);
    // It rejects only when the definition is closed.
    if (isLeft && !this.#isRunning) outsideTrace(() => this.#run()).catch(() => undefined);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    const { store } = this.#writer;
    using ctx = new OperationContext(store.clock, { signal: this.#signal });
    const backoff = new Backoff(store.random, OWNER_MS, 600_000);
    while (this.#ids.size > 0 && store.state.is !== "closed") {
      const due = [...this.#ids];
      await ctx.sleep(OWNER_MS + backoff.next(), { background: true });
      let hasFailed = false;
      for (const id of due) {
        if (!this.#ids.delete(id)) continue;
        try {
          await expireChunks(this.#writer, this.#keys.of(id));
        } catch (error) {
          hasFailed = true;
          this.#ids.add(id);
          if (!hasCode(error, "PERMISSION_DENIED")) continue;
          const message = `the large outputs of finished sagas under ${this.#keys.of(id).chunks} cannot expire: ${messageOf(error)}`;
          logOf(store.clock).warnOnce(
            `${message}; grant this user the saga type's whole prefix`,
            "QUORATE_SAGA_CHUNKS",
            this.#keys.live,
          );
        }
        ctx.throwIfDone();
      }
      if (!hasFailed) backoff.reset();
    }
    this.#isRunning = false;
  }
}
