/**
 * Publishes an instance as a key attached to its session's lease. An ID has at most one instance, and the key of a dead
 * process expires with the session. If a shared session is lost, the instance is registered again on its replacement.
 */
import { isError, type QuorateError } from "../../../errors.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../../context/operation-context.ts";
import { comparison, getOp, isAbsent, isCreatedAt, rangeAt } from "../../kv/requests.ts";
import type { RegistrySession, RegistrySessions } from "../../session/session.ts";
import { taken } from "./errors.ts";
import { encodeRecord } from "./instance.ts";
import { serviceKey } from "./keys.ts";
import type { LocalInstance, Publisher } from "./local-instance.ts";

interface Place {
  readonly session: RegistrySession;
  readonly fence: number;
  /** Number of the state that is written there. */
  written: number;
}

export class StorePublisher implements Publisher {
  stopped: Promise<void> = Promise.resolve();
  readonly #sessions: RegistrySessions;
  readonly #local: LocalInstance;
  readonly #key: ByteString;
  #place: Place | null = null;

  constructor(sessions: RegistrySessions, local: LocalInstance) {
    this.#sessions = sessions;
    this.#local = local;
    this.#key = serviceKey({ service: local.service, kind: "instance", id: local.id });
  }

  get storedVersion(): number {
    return this.#place?.session.check() === true ? this.#place.written : 0;
  }

  async start(options?: CallOptions): Promise<void> {
    const { clock, random } = this.#sessions.store;
    using ctx = new OperationContext(clock, options);
    const backoff = new Backoff(random);
    for (;;) {
      const session = await this.#sessions.current(ctx.callOptions());
      try {
        this.stopped = this.#stay(await this.#enter(session, ctx));
        return;
      } catch (error) {
        ctx.throwIfDone();
        if (!this.#sessions.replaces || session.check()) throw error;
      }
      await ctx.sleep(backoff.next());
    }
  }

  /** Creates the key, unless another session owns it. */
  async #enter(session: RegistrySession, outerCtx: OperationContext): Promise<Place> {
    const { clock } = this.#sessions.store;
    using ctx = new OperationContext(clock, { signal: outerCtx.signal }, session);
    const before = this.#place?.session.id;
    let found: KeyValue | undefined;
    for (;;) {
      const number = this.#local.version;
      // Its own key, of a session that this side has given up and the store not yet, is taken over.
      const own = found !== undefined && found.lease === before;
      const free = own ? isCreatedAt(this.#key, found?.createRevision ?? 0) : isAbsent(this.#key);
      const lease = own ? [comparison(this.#key, { lease: before ?? 0n })] : [];
      const mark = { key: this.#key, value: byteStringOfText(encodeRecord(this.#local.record, number)) };
      const request = { compare: [free, ...lease], success: [], failure: [getOp(this.#key)] };
      const settled = await session.writes.take(request, mark, ctx);
      if (settled.applied) {
        return { session, fence: own ? (found?.createRevision ?? 0) : settled.revision, written: number };
      }
      const there = rangeAt(settled.responses, 0).kvs[0];
      if (there !== undefined && there.lease !== before) throw taken(this.#local.what, there.lease);
      found = there;
    }
  }

  /** Keeps the key current until the registration ends. */
  async #stay(first: Place): Promise<void> {
    for (let place: Place | null = first; place !== null; place = await this.#again()) {
      this.#place = place;
      this.#local.changes.ring();
      await this.#write(place);
      if (this.#local.signal.aborted) {
        await place.session.writes.discard(this.#key, place.fence);
        return;
      }
    }
  }

  /** Writes each change until the session has ended, the key is gone, or it is over. */
  async #write(place: Place): Promise<void> {
    const { session, fence } = place;
    let reason: QuorateError | null = null;
    const forget = session.onEnd((why) => {
      reason = why;
      this.#local.changes.ring();
    });
    try {
      while (reason === null && !this.#local.signal.aborted) {
        const number = this.#local.version;
        if (number === place.written) {
          await this.#local.changes.next;
          continue;
        }
        const mark = { key: this.#key, value: byteStringOfText(encodeRecord(this.#local.record, number)) };
        const request = { compare: [isCreatedAt(this.#key, fence)], success: [], failure: [] };
        const settled = await session.writes.transact(request, mark);
        // Somebody deleted the key of an instance that is there: it comes back.
        if (!settled.applied) return;
        place.written = number;
        this.#local.lastError = null;
        this.#local.changes.ring();
      }
    } catch (error) {
      this.#failed(error);
    } finally {
      forget();
    }
    if (reason !== null && !this.#sessions.replaces) this.#local.finish(reason);
  }

  /** Retries until the instance is registered again. Returns null if the registration ends first. */
  async #again(): Promise<Place | null> {
    const { clock, random } = this.#sessions.store;
    using ctx = new OperationContext(clock, { signal: this.#local.signal });
    const backoff = new Backoff(random);
    while (!this.#local.signal.aborted) {
      try {
        const place = await this.#enter(await this.#sessions.current(ctx.callOptions()), ctx);
        this.#local.lastError = null;
        return place;
      } catch (error) {
        this.#failed(error);
      }
      await ctx.sleep(backoff.next()).catch(() => undefined);
    }
    return null;
  }

  /** A permanent error ends the registration. */
  #failed(error: unknown): void {
    if (this.#local.signal.aborted) return;
    this.#local.lastError = isError(error) ? error : new Error(String(error));
    const passes = isRetryable(error) || hasCode(error, "OUTCOME_UNKNOWN", "NO_SPACE");
    if (!passes || !this.#sessions.replaces) this.#local.finish(error);
  }
}
