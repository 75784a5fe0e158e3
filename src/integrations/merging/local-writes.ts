/**
 * Performs one client's writes to maps or counters, and remembers its writer for each of them.
 *
 * A writer's ID is random and lives only in memory. No restore or copy of a store can therefore make two different
 * writes share an ID and a number. Writes to one target take turns, and those that wait together share a commit.
 */
import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../../client/context/operation-context.ts";
import type { QuorateError } from "../../errors.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { inDoubt, tooLarge } from "./errors.ts";
import { MAX_RECORD_BYTES, type RecordFormat, versionOf } from "./layout.ts";
import { replacementOf, type Site } from "./site.ts";

const DEFAULT_TIMEOUT_MS = 10_000;
const MAX_WRITES_PER_COMMIT = 256;
/** The memory for writers, of which each counts `WRITER_BYTES` and its key. A forgotten writer is replaced by a new one. */
const MEMORY_BYTES = 32 * 1_024 * 1_024;
const WRITER_BYTES = 200;

/** A record that is being changed. */
export interface Draft<R, W> {
  readonly path: ByteString;
  readonly record: R;
  /** The keys of the stored versions that the record includes. */
  readonly included: readonly ByteString[];
  /** What to remember once the record is stored. */
  readonly writer: W | undefined;
}

/** A key of a map, or a counter. */
export interface Target<R, W> {
  readonly site: Site;
  /** Unique within the replica. */
  readonly path: ByteString;
  /** For error messages. */
  readonly description: string;
  load(writer: W | undefined, options: CallOptions): Promise<Draft<R, W>>;
}

/** Returns its argument if there is nothing to change. */
export type Edit<R, W> = (draft: Draft<R, W>) => Draft<R, W>;

interface Write<R, W> {
  readonly edit: Edit<R, W>;
  readonly done: PromiseWithResolvers<void>;
  commit: Commit<R, W> | null;
}

interface Commit<R, W> {
  /** The writes whose callers are still waiting. */
  readonly writes: Set<Write<R, W>>;
  readonly ctx: OperationContext;
  /** Whether the record has been computed, so that a write can no longer be left out. */
  isFixed: boolean;
  /** The error of an attempt that may have been applied. */
  doubt: Error | null;
}

export class LocalWrites<R, W> {
  readonly #format: RecordFormat<R>;
  /** The writes that wait for their turn. A target has an entry while it is being written. */
  readonly #waiting = new Map<ByteString, Set<Write<R, W>>>();
  /** The least recently used comes first. */
  readonly #writers = new Map<ByteString, W>();
  #writerBytes = 0;

  constructor(format: RecordFormat<R>) {
    this.#format = format;
  }

  /** @throws QuorateError `OUTCOME_UNKNOWN`. After any other error, the write had no effect. */
  async write(target: Target<R, W>, edit: Edit<R, W>, options: CallOptions): Promise<void> {
    const { site, description: label } = target;
    using ctx = new OperationContext(site.kv.store.clock, { timeoutMs: DEFAULT_TIMEOUT_MS, ...options, label });
    ctx.throwIfDone();
    const id = site.prefix + target.path;
    const isIdle = !this.#waiting.has(id);
    const waiting = this.#waiting.get(id) ?? new Set();
    const write: Write<R, W> = { edit, done: Promise.withResolvers(), commit: null };
    this.#waiting.set(id, waiting.add(write));
    ctx.onEnd((reason) => this.#giveUp(write, waiting, reason, label));
    if (isIdle) void this.#drain(id, target, waiting);
    await write.done.promise;
  }

  #giveUp(write: Write<R, W>, waiting: Set<Write<R, W>>, reason: QuorateError, description: string): void {
    const { commit } = write;
    // The last caller waits for the cancelled request, whose error tells whether it was sent.
    if (commit?.writes.size === 1 && commit.writes.has(write)) return commit.ctx.cancel(reason);
    (commit?.writes ?? waiting).delete(write);
    write.done.reject(commit?.isFixed ? inDoubt(description, reason) : reason);
  }

  async #drain(id: ByteString, target: Target<R, W>, waiting: Set<Write<R, W>>): Promise<void> {
    while (waiting.size > 0) {
      using ctx = new OperationContext(target.site.kv.store.clock);
      const commit: Commit<R, W> = { writes: new Set(), ctx, isFixed: false, doubt: null };
      for (const write of waiting) {
        waiting.delete(write);
        write.commit = commit;
        if (commit.writes.add(write).size === MAX_WRITES_PER_COMMIT) break;
      }
      const writer = this.#take(id);
      try {
        this.#remember(id, await this.#commit(commit, target, writer));
        for (const { done } of commit.writes) done.resolve();
      } catch (error) {
        // A number that may have been stored must not be used for another write.
        if (commit.doubt === null) this.#remember(id, writer);
        const reason = commit.doubt && inDoubt(target.description, commit.doubt);
        for (const { done } of commit.writes) done.reject(reason ?? ctx.reason ?? error);
      }
    }
    this.#waiting.delete(id);
  }

  /** Returns the writer to remember. */
  async #commit(commit: Commit<R, W>, target: Target<R, W>, writer: W | undefined): Promise<W | undefined> {
    const { site, description } = target;
    let draft = await retrying(commit, site, (call) => target.load(writer, call));
    commit.ctx.throwIfDone();
    let value: ByteString | undefined;
    for (const write of commit.writes) {
      const next = write.edit(draft);
      if (next === draft) continue;
      const encoded = this.#format.encode(next.record);
      if (encoded.length <= MAX_RECORD_BYTES) [draft, value] = [next, encoded];
      else {
        commit.writes.delete(write);
        write.done.reject(tooLarge(description, encoded.length));
      }
    }
    commit.isFixed = true;
    if (value === undefined) return draft.writer;
    // Every attempt sends the same version. If its condition fails, the store has that version already.
    const replacement = replacementOf(versionOf(draft.path, value), draft.included);
    if (!replacement.isStored) await retrying(commit, site, (call) => site.replace([replacement], call));
    return draft.writer;
  }

  #take(id: ByteString): W | undefined {
    const writer = this.#writers.get(id);
    if (this.#writers.delete(id)) this.#writerBytes -= WRITER_BYTES + id.length;
    return writer;
  }

  #remember(id: ByteString, writer: W | undefined): void {
    if (writer === undefined) return;
    this.#writers.set(id, writer);
    this.#writerBytes += WRITER_BYTES + id.length;
    if (this.#writerBytes <= MEMORY_BYTES) return;
    // Finding a map's oldest entry gets slower with each deletion, so many are dropped at once.
    for (const oldest of this.#writers.keys()) {
      this.#take(oldest);
      if (this.#writerBytes <= 0.9 * MEMORY_BYTES) break;
    }
  }
}

/** Repeats a request that is safe to repeat, until the last caller has given up. */
async function retrying<R, W, T>(
  commit: Commit<R, W>,
  site: Site,
  send: (call: CallOptions) => Promise<T>,
): Promise<T> {
  const { ctx } = commit;
  for (const backoff = new Backoff(site.kv.store.random); ; await ctx.sleep(backoff.next())) {
    try {
      return await send({ signal: ctx.signal });
    } catch (error) {
      if (hasCode(error, "OUTCOME_UNKNOWN")) commit.doubt = error;
      else if (!isRetryable(error)) throw error;
    }
  }
}
