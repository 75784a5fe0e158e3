/** Watches one store, and copies its new versions to the other. Reading the token shows whether the watch has delivered everything. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { parseKey, TOKEN, type Version } from "../layout.ts";
import { tokenIn, versionIn } from "../site.ts";
import { inBatches } from "./batches.ts";
import { copy, type Incoming } from "./copy.ts";
import { inContext, type LinkEnd } from "./link-end.ts";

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
  }

  /** Ends only with an error. `COMPACTED` means that changes may have been missed. */
  run(): Promise<never> {
    return Promise.race([this.#receive(), this.#copyBuffered()]);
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
    while (source.tokens.last.revision < revision) {
      // The source is to blame for a wait only while the feed is reading its watch.
      await (this.#isFull ? this.#nextChange() : source.request(() => this.#nextChange()));
    }
  }

  get #isFull(): boolean {
    return this.#bufferedBytes >= BUFFER_BYTES;
  }

  async #receive(): Promise<never> {
    const { site, run, name, tokens } = this.#source;
    const options = {
      signal: run.ctx.signal,
      from: tokens.startRevision + 1,
      previous: true,
      without: ["delete"],
    } as const;
    try {
      for await (const { entry, previous, keyBytes } of site.kv.watch({ prefix: "" }, options)) {
        if (byteString(keyBytes) === TOKEN) {
          if (!tokens.extend(tokenIn(previous), tokenIn(entry))) throw this.#historyChanged();
        } else if (entry !== null) this.#add(versionIn(entry));
        this.#notify();
        while (this.#isFull) await this.#nextChange();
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
    const message = `${this.#source.name} was wiped, restored or compacted, so all records are compared again`;
    return new QuorateError("COMPACTED", GrpcStatus.outOfRange, message);
  }
}
