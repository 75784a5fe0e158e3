/** Watches one store, and copies its new versions to the other. Reading the token shows whether the watch has delivered everything. */
import type { WatchOptions } from "../../client/kv/changes.ts";
import type { Change } from "../../client/kv/entry.ts";
import type { Keys } from "../../client/kv/key-range.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { inContext } from "../errors.ts";
import { parseKey, TOKEN, type Version } from "../layout.ts";
import { tokenIn, versionIn } from "../site.ts";
import { inBatches } from "./batches.ts";
import { copy, type Incoming } from "./copy.ts";
import type { LinkEnd } from "./link-end.ts";

/** Above this, the feed stops reading its watch. Each version counts `VERSION_BYTES` more than its size. */
const BUFFER_BYTES = 2 * 1_024 * 1_024;
const VERSION_BYTES = 256;

export class Feed {
  readonly #source: LinkEnd;
  readonly #target: LinkEnd;
  #buffer = new Map<ByteString, Version[]>();
  #bufferedBytes = 0;
  /** The number of versions that have entered the buffer, and of those that have been copied. */
  #received = 0;
  #copied = 0;
  /** The revision of the last write that has entered the buffer. */
  #receivedAt: number;
  /** The revision of a deletion whose token has not followed yet, or 0. */
  #deletedAt = 0;
  readonly #foreignDeletion = Promise.withResolvers<never>();
  #change: PromiseWithResolvers<void> | null = null;

  /** Returns a feed of the changes after this call. */
  static async open(source: LinkEnd, target: LinkEnd): Promise<Feed> {
    const token = await source.request((call) => source.site.token(call));
    source.tokens.last = token;
    source.tokens.startRevision = token.readAt;
    return new Feed(source, target);
  }

  private constructor(source: LinkEnd, target: LinkEnd) {
    this.#source = source;
    this.#target = target;
    this.#receivedAt = source.tokens.last.revision;
  }

  /** Ends only with an error. `COMPACTED` means that changes may have been missed. */
  run(): Promise<never> {
    return Promise.race([this.#followTokens(), this.#receive(), this.#copyBuffered(), this.#foreignDeletion.promise]);
  }

  /** Resolves once the writes that the source acknowledged before this call are in the target. */
  async flush(): Promise<void> {
    await this.#awaitWatch();
    for (const received = this.#received; this.#copied < received; ) await this.#nextChange();
  }

  /**
   * Checks that the source still has what the link has read and written there. Call it after both feeds have flushed.
   * @throws QuorateError `COMPACTED`
   */
  async confirm(): Promise<void> {
    const { unconfirmed } = this.#source.tokens;
    const expected = Array.from(unconfirmed);
    if (expected.length === 0) return;
    await this.#awaitWatch();
    if (expected.some((token) => unconfirmed.has(token))) throw this.#historyChanged();
  }

  /** Resolves once the watch has delivered the writes that the source acknowledged before this call. */
  async #awaitWatch(): Promise<void> {
    const source = this.#source;
    const known = source.tokens.last;
    const { value, revision } = await source.request((call) => source.site.token(call));
    const isReplaced = revision === known.revision && value !== known.value;
    if (isReplaced || revision < known.revision) throw this.#historyChanged();
    while (Math.min(source.tokens.last.revision, this.#receivedAt) < revision || this.#deletedAt > 0) {
      // The source is to blame for a wait only while the feed is reading its watch.
      await (this.#isFull ? this.#nextChange() : source.request(() => this.#nextChange()));
    }
  }

  /** A transaction that deletes is read to its end. */
  get #isFull(): boolean {
    return this.#bufferedBytes >= BUFFER_BYTES && this.#deletedAt === 0;
  }

  /** The token has a watch of its own, because `previous` would also transfer each replaced record. */
  #followTokens(): Promise<never> {
    return this.#watch(TOKEN, { previous: true, without: ["delete"] }, ({ previous, entry }) => {
      if (!this.#source.tokens.extend(tokenIn(previous), tokenIn(entry))) throw this.#historyChanged();
    });
  }

  #receive(): Promise<never> {
    return this.#watch({ prefix: "" }, {}, async ({ entry, keyBytes, revision }) => {
      if (this.#deletedAt > 0 && this.#deletedAt < revision) throw this.#historyChanged();
      if (entry === null) this.#expectToken(revision);
      else if (byteString(keyBytes) === TOKEN) [this.#receivedAt, this.#deletedAt] = [revision, 0];
      else this.#add(versionIn(entry));
      if (this.#isFull) this.#notify();
      while (this.#isFull) await this.#nextChange();
    });
  }

  /** A replica's own deletions end with a token. Any other has removed a record, which a comparison must bring back. */
  #expectToken(revision: number): void {
    if (this.#deletedAt === revision) return;
    this.#deletedAt = revision;
    // A watch delivers the events of one revision together.
    this.#source.site.kv.store.clock.soon(() => {
      if (this.#deletedAt === revision) this.#foreignDeletion.reject(this.#historyChanged());
    });
  }

  async #watch(keys: Keys, options: WatchOptions, handle: (change: Change<Uint8Array>) => unknown): Promise<never> {
    const { site, run, name, tokens } = this.#source;
    const from = tokens.startRevision + 1;
    try {
      for await (const change of site.kv.watch(keys, { ...options, signal: run.ctx.signal, from })) {
        await handle(change);
        this.#notify();
      }
    } catch (error) {
      throw inContext(`the watch of ${name}`, error);
    }
    throw new QuorateError("CLOSED", GrpcStatus.cancelled, `the client of ${name} was closed`);
  }

  #add(version: Version): void {
    const path = parseKey(version.key)?.path;
    if (path === undefined) return this.#source.skipUnreadable(version.key);
    if (this.#source.isEcho(version.key)) return;
    const versions = this.#buffer.get(path) ?? [];
    versions.push(version);
    this.#buffer.set(path, versions);
    this.#bufferedBytes += VERSION_BYTES + version.key.length + version.value.length;
    this.#received += 1;
  }

  async #copyBuffered(): Promise<never> {
    const { clock } = this.#source.site.kv.store;
    for (;;) {
      while (this.#buffer.size === 0) await this.#nextChange();
      // Lets the other events of the same response arrive.
      await this.#source.run.ctx.race(new Promise<void>((resolve) => clock.soon(resolve)));
      const incoming = Array.from(this.#buffer, ([path, versions]): Incoming => ({ path, versions }));
      const received = this.#received;
      this.#buffer = new Map();
      this.#bufferedBytes = 0;
      this.#notify();
      await inBatches(
        incoming,
        ({ path, versions }) => ({ operations: 1, bytes: path.length + (versions.at(-1)?.value.length ?? 0) }),
        (batch) => copy(this.#source, this.#target, batch),
      );
      this.#copied = received;
      this.#notify();
    }
  }

  #nextChange(): Promise<void> {
    this.#change ??= Promise.withResolvers();
    return this.#source.run.ctx.race(this.#change.promise);
  }

  #notify(): void {
    this.#change?.resolve();
    this.#change = null;
  }

  #historyChanged(): QuorateError {
    const message = `${this.#source.name} was restored or compacted, or another program has deleted records, so all are compared again`;
    return new QuorateError("COMPACTED", GrpcStatus.outOfRange, message);
  }
}
