/**
 * Looks up the outputs, log pages and message IDs of a finished task, without loading its whole archive. One pass over
 * the archive notes the range of paths in each block. A reader then holds one block at a time, and a client's readers
 * share the pass and the blocks. Chunks are read at one revision, so a reader outlasts the task until a compaction.
 */

import type { Store } from "../../../../client/connection/store.ts";
import { asTransfer } from "../../../../client/context/admission.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { type Share, SharedLoads } from "../../../../client/context/shared-loads.ts";
import { malformed } from "../../../../client/kv/errors.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import { rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { CHUNK_BYTES } from "../../../storage/chunks.ts";
import { isOutput } from "../../format/steps/output-format.ts";
import { archiveChunks, archivedItemAt, unpackArchive } from "../../format/steps/step-archive.ts";
import { PATHS, type StepData } from "../../format/steps/step-format.ts";
import { LOG_PREFIX } from "../../format/task/log-format.ts";
import type { FinishedRecord } from "../../format/task/record.ts";
import { readFinishedHistory } from "../history.ts";
import type { TaskTypeContext } from "../type-context.ts";

/** The items that start in one chunk: their bytes in the archive, and their lowest and highest path. */
interface Block {
  readonly start: number;
  end: number;
  lowest: ByteString;
  highest: ByteString;
}

interface Location {
  readonly id: string;
  readonly prefix: ByteString;
  readonly bytes: number;
  /** The revision of the final record, which identifies the archive. */
  readonly finishedAt: number;
  readonly readAt: number;
}

interface Loads {
  readonly indexes: SharedLoads<readonly Block[]>;
  readonly blocks: SharedLoads<StepData>;
}

const loadsByStore = new WeakMap<Store, Loads>();

/** Returns null if the task was retried or removed since `kv` was read. */
export async function openArchive(
  typeContext: TaskTypeContext,
  id: string,
  kv: KeyValue,
  record: FinishedRecord,
  ctx: OperationContext,
): Promise<ArchiveReader | null> {
  const { store, keys } = typeContext;
  const { stepBytes: bytes = 0 } = await readFinishedHistory(typeContext, id, record, ctx);
  const { kvs, header } = await ctx.race(store.range(rangeRequest(kv.key, { keysOnly: true }), ctx.callOptions()));
  if (kvs[0]?.modRevision !== kv.modRevision) return null;
  const prefix = archiveChunks(keys, id, bytes);
  return new ArchiveReader(store, { id, prefix, bytes, finishedAt: kv.modRevision, readAt: header.revision });
}

export class ArchiveReader implements Disposable {
  readonly #store: Store;
  readonly #location: Location;
  readonly #key: string;
  readonly #loads: Loads;
  readonly #index: Share<readonly Block[]>;
  #block: Share<StepData> | undefined;
  #items: StepData | undefined;

  constructor(store: Store, location: Location) {
    this.#store = store;
    this.#location = location;
    this.#key = `${location.prefix}${location.finishedAt}`;
    this.#loads = loadsByStore.get(store) ?? { indexes: new SharedLoads(), blocks: new SharedLoads() };
    loadsByStore.set(store, this.#loads);
    this.#index = this.#loads.indexes.join(this.#key, (signal) => this.#readIndex(signal));
  }

  [Symbol.dispose](): void {
    this.#index[Symbol.dispose]();
    this.#block?.[Symbol.dispose]();
    this.#block = this.#items = undefined;
  }

  /**
   * Returns undefined if there is no such item, and null if the archive must be opened again.
   * @throws QuorateError `MALFORMED`
   */
  async get(path: ByteString, ctx: OperationContext): Promise<ByteString | undefined | null> {
    if (this.#items?.has(path) === true) return this.#items.get(path);
    try {
      for (const block of await ctx.race(this.#index.value)) {
        if (path < block.lowest || path > block.highest) continue;
        const next = this.#loads.blocks.join(`${this.#key}/${block.start}`, (signal) => this.#readBlock(block, signal));
        this.#block?.[Symbol.dispose]();
        this.#block = next;
        this.#items = await ctx.race(next.value);
        if (this.#items.has(path)) return this.#items.get(path);
      }
      return undefined;
    } catch (error) {
      if (hasCode(error, "COMPACTED", "FUTURE_REVISION")) return null;
      throw error;
    }
  }

  async #readIndex(signal: AbortSignal): Promise<Block[]> {
    const { prefix, bytes } = this.#location;
    if (bytes <= CHUNK_BYTES) return bytes === 0 ? [] : [{ start: 0, end: bytes, lowest: "", highest: "\xff" }];
    const blocks: Block[] = [];
    // `rest` is what has been read from `start` on.
    for (let start = 0, rest = ""; start < bytes;) {
      const from = start + rest.length;
      if (from >= bytes || rest.length > CHUNK_BYTES) throw malformed(`the steps at ${prefix}`);
      rest += await this.#readBytes(from, Math.min(bytes, from - (from % CHUNK_BYTES) + CHUNK_BYTES), signal);
      let block: Block | undefined;
      for (let item = archivedItemAt(rest, 0); item !== null; item = archivedItemAt(rest, 0)) {
        const { path, end } = item;
        if (isOutput(path) || path.startsWith(LOG_PREFIX) || path.startsWith(PATHS.messageIds)) {
          block ??= { start, end: start, lowest: path, highest: path };
          block.end = start + end;
          if (path < block.lowest) block.lowest = path;
          if (path > block.highest) block.highest = path;
        }
        start += end;
        rest = rest.slice(end);
      }
      if (block !== undefined) blocks.push({ ...block, lowest: copyOf(block.lowest), highest: copyOf(block.highest) });
    }
    return blocks;
  }

  async #readBlock({ start, end }: Block, signal: AbortSignal): Promise<StepData> {
    return unpackArchive(this.#location.prefix, await this.#readBytes(start, end, signal));
  }

  async #readBytes(start: number, end: number, signal: AbortSignal): Promise<ByteString> {
    const { id, prefix, readAt: revision } = this.#location;
    const first = Math.floor(start / CHUNK_BYTES);
    const rangeEnd = prefix + hex(Math.ceil(end / CHUNK_BYTES), 4);
    const { kvs } = await this.#store.range(
      rangeRequest(prefix + hex(first, 4), { rangeEnd, revision }),
      asTransfer({ signal }),
    );
    const parts = kvs.map(({ value }, at) => {
      const offset = (first + at) * CHUNK_BYTES;
      return value.slice(Math.max(0, start - offset), end - offset);
    });
    const joined = parts.join("");
    if (joined.length !== end - start) throw malformed(`the archive of the task ${id}, which lacks a chunk,`);
    return joined;
  }
}

/** A substring would keep its whole chunk in memory. */
function copyOf(path: ByteString): ByteString {
  return path.split("").join("");
}
