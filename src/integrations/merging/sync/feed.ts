/** Watches one store, and copies its new versions to the other. Reading the token shows whether the watch has delivered everything. */
import type { WatchOptions } from "../../../client/kv/changes.ts";
import type { Change } from "../../../client/kv/entry.ts";
import type { Keys } from "../../../client/kv/key-range.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { byteString } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { inContext } from "../errors.ts";
import { parseKey, TOKEN, type Version } from "../layout.ts";
import { type Token, tokenIn, versionIn } from "../site.ts";
import { inBatches } from "./batches.ts";
import { copy, type Incoming } from "./copy.ts";
import type { LinkEnd } from "./link-end.ts";

/** Above this, the feed stops reading its watch. Each version counts `VERSION_BYTES` more than its size. */
const BUFFER_BYTES = 2 * 1_024 * 1_024;
const VERSION_BYTES = 256;

type NextEvent = () => Promise<Change<Uint8Array>>;

export class Feed {
  readonly source: LinkEnd;
  readonly target: LinkEnd;
  #buffer = new Map<ByteString, Version[]>();
  #bufferedBytes = 0;
  /** The number of versions that have entered the buffer, and of those that have been copied. */
  #received = 0;
  #copied = 0;
  /** The source's changes since the feed opened are copied up to this revision. */
  #copiedRevision: number;
  #unreportedKeys = 0;
  #report: ((revision: number, keys: number) => void) | null = null;
  /** The revision of a deletion whose token has not followed yet, or 0. */
  #deletedAt = 0;
  readonly #foreignDeletion = Promise.withResolvers<never>();
  #change: PromiseWithResolvers<void> | null = null;

  /** Returns a feed of the changes after this call. */
  static async open(source: LinkEnd, target: LinkEnd): Promise<Feed> {
    const { token, revision, clusterId, keys } = await source.request((call) => source.site.summary(call));
    source.tokens.last = token;
    source.tokens.startRevision = revision;
    source.atStart = { clusterId, keys };
    return new Feed(source, target);
  }

  private constructor(source: LinkEnd, target: LinkEnd) {
    this.source = source;
    this.target = target;
    this.#copiedRevision = source.tokens.startRevision;
  }

  /** Reports, now and after each advance, the revision that the feed has copied, and how many more keys it has seen. */
  reportTo(report: (revision: number, keys: number) => void): void {
    this.#report = report;
    this.#advance(this.#copiedRevision);
  }

  #advance(revision: number): void {
    this.#copiedRevision = Math.max(this.#copiedRevision, revision);
    if (this.#report === null) return;
    this.#report(this.#copiedRevision, this.#unreportedKeys);
    this.#unreportedKeys = 0;
  }

  /** Ends only with an error. `COMPACTED` means that changes may have been missed. */
  run(): Promise<never> {
    return Promise.race([this.#receive(), this.#copyBuffered(), this.#foreignDeletion.promise]);
  }

  /** Resolves once the writes that the source acknowledged before this call are in the target. */
  async flush(): Promise<void> {
    await this.#awaitWatch();
    for (const received = this.#received; this.#copied < received;) await this.#nextChange();
  }

  /**
   * Checks that the source still has what the link has read and written there. Call it after both feeds have flushed.
   * @throws QuorateError `COMPACTED`
   */
  async confirm(): Promise<void> {
    const { unconfirmed } = this.source.tokens;
    const expected = Array.from(unconfirmed);
    if (expected.length === 0) return;
    await this.#awaitWatch();
    if (expected.some((token) => unconfirmed.has(token))) throw this.#historyChanged();
  }

  /** Resolves once the watch has delivered the writes that the source acknowledged before this call. */
  async #awaitWatch(): Promise<void> {
    const source = this.source;
    const known = source.tokens.last;
    const { token, revision } = await source.tokens.track(async () => {
      const read = await source.request((call) => source.site.token(call));
      return { token: read.value, revision: read.revision };
    });
    if (revision < known.revision) throw this.#historyChanged();
    while (source.tokens.last.revision < revision || this.#deletedAt > 0) {
      // The source is to blame for a wait only while the feed is reading its watch.
      await (this.#isFull ? this.#nextChange() : source.request(() => this.#nextChange()));
    }
    // Late events from before a restore can reach the same revision with other tokens.
    if (source.tokens.unconfirmed.has(token)) throw this.#historyChanged();
  }

  /** A transaction that deletes is read to its end. */
  get #isFull(): boolean {
    return this.#bufferedBytes >= BUFFER_BYTES && this.#deletedAt === 0;
  }

  async #receive(): Promise<never> {
    // The token has a watch of its own, because `previous` would also transfer each replaced record.
    const nextToken = this.#watch(TOKEN, { previous: true, without: ["delete"] });
    const nextEvent = this.#watch({ prefix: "" }, {});
    for (;;) {
      const { entry, keyBytes, revision } = await nextEvent();
      if (this.#deletedAt > 0 && this.#deletedAt < revision) throw this.#historyChanged();
      if (entry === null) this.#expectToken(revision);
      else if (byteString(keyBytes) === TOKEN) await this.#follow(tokenIn(entry), nextToken);
      else this.#add(versionIn(entry));
      this.#notify();
      while (this.#isFull) await this.#nextChange();
    }
  }

  /** Keeps the two watches in step. If one could get ahead, they might resume in different histories after a restore. */
  async #follow(token: Token, nextToken: NextEvent): Promise<void> {
    const { tokens } = this.source;
    this.#deletedAt = 0;
    tokens.unconfirmed.add(token.value);
    this.#notify();
    const { previous, entry } = await nextToken();
    if (tokenIn(entry).value !== token.value || !tokens.extend(tokenIn(previous), token)) throw this.#historyChanged();
    if (this.#copied === this.#received) this.#advance(token.revision);
  }

  /** A replica's own deletions end with a token. Any other has removed a record, which a comparison must bring back. */
  #expectToken(revision: number): void {
    if (this.#deletedAt === revision) return;
    this.#deletedAt = revision;
    // A watch delivers the events of one revision together.
    this.source.site.kv.store.clock.soon(() => {
      if (this.#deletedAt === revision) this.#foreignDeletion.reject(this.#historyChanged());
    });
  }

  /** Starts at once, because a compaction could remove the first revision. It ends with the run. */
  #watch(keys: Keys, options: WatchOptions): NextEvent {
    const { site, run, name, tokens } = this.source;
    const from = tokens.startRevision + 1;
    const changes = site.kv.watch(keys, { ...options, signal: run.ctx.signal, from });
    let first: ReturnType<typeof changes.next> | null = changes.next();
    first.catch(() => undefined);
    return async () => {
      const next = first ?? changes.next();
      first = null;
      const { done, value } = await next.catch((error: unknown) => {
        throw inContext(`the watch of ${name}`, error);
      });
      if (done) throw new QuorateError("CLOSED", GrpcStatus.cancelled, `the client of ${name} was closed`);
      return value;
    };
  }

  #add(version: Version): void {
    const path = parseKey(version.key)?.path;
    if (path === undefined) return this.source.skipUnreadable(version.key);
    this.#unreportedKeys += 1;
    if (this.source.isEcho(version.key)) return;
    const versions = this.#buffer.get(path) ?? [];
    versions.push(version);
    this.#buffer.set(path, versions);
    this.#bufferedBytes += VERSION_BYTES + version.key.length + version.value.length;
    this.#received += 1;
  }

  async #copyBuffered(): Promise<never> {
    const { clock } = this.source.site.kv.store;
    for (;;) {
      while (this.#buffer.size === 0) await this.#nextChange();
      // Lets the other events of the same response arrive.
      await this.source.run.ctx.race(new Promise<void>((resolve) => clock.soon(resolve)));
      const incoming = Array.from(this.#buffer, ([path, versions]): Incoming => ({ path, versions }));
      const received = this.#received;
      const { revision } = this.source.tokens.last;
      this.#buffer = new Map();
      this.#bufferedBytes = 0;
      this.#notify();
      await inBatches(
        this.source.run.batches,
        incoming,
        ({ path, versions }) => ({ operations: 1, bytes: path.length + (versions.at(-1)?.value.length ?? 0) }),
        (batch) => copy(this.source, this.target, batch),
      );
      this.#copied = received;
      this.#advance(received === this.#received ? this.source.tokens.last.revision : revision);
      this.#notify();
    }
  }

  #nextChange(): Promise<void> {
    this.#change ??= Promise.withResolvers();
    return this.source.run.ctx.race(this.#change.promise);
  }

  #notify(): void {
    this.#change?.resolve();
    this.#change = null;
  }

  #historyChanged(): QuorateError {
    const message = `${this.source.name} was restored or compacted, or another program has deleted records, so all are compared again`;
    return new QuorateError("COMPACTED", GrpcStatus.outOfRange, message);
  }
}
