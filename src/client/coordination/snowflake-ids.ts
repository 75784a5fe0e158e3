/**
 * Generates unique, roughly time-ordered 64-bit IDs, most of them without a request to the cluster. An ID consists of
 * 41 bits of time (ms since 2024), a 10-bit worker number and a 12-bit sequence number.
 *
 *     snowflake/<name>//worker/<0…1023>     a claim on a worker number, on the session's lease; value: a copy of `until`
 *     snowflake/<name>//until/<0…1023>      permanent; an exclusive upper bound on this worker's timestamps (ms)
 *
 * Guarantees: IDs are unique regardless of clock behaviour, because a worker uses only timestamps that it has reserved,
 * and starts after all earlier reservations. The IDs of one generator increase.
 *
 * Not guaranteed: time order across clients. Their IDs are only roughly ordered, and only if their clocks are accurate.
 *
 * Errors: `EXHAUSTED` if all 1024 worker numbers are taken. After a session is lost, the next call claims a worker
 * number again.
 *
 * Sources: the ID layout follows Twitter's Snowflake and Hazelcast's Flake IDs.
 */

import { assert } from "../../errors.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, RangeResult } from "../../shared/wire/kv.ts";
import type { CallOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { isOutage, PreliminaryRequest } from "../session/preliminary-request.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { SharedState } from "../session/shared-state.ts";
import { parseCounterValue } from "./counter.ts";
import { exhausted } from "./errors.ts";
import { Hold } from "./hold.ts";
import { withSession } from "./with-session.ts";

/** 2024-01-01T00:00:00Z as Unix time in ms. */
const EPOCH_MS = 1_704_067_200_000;
const WORKERS = 1_024;
const WORKER_BITS = 10n;
const SEQUENCE_BITS = 12n;
const SEQUENCES = 4_096;
/** How far ahead timestamps are reserved, in ms. */
const RESERVE_MS = 10_000;

/** A claimed worker number and the timestamps reserved for it. */
interface ClaimedWorker {
  readonly hold: Hold;
  readonly number: bigint;
  /** The exclusive end of the reserved timestamps, in ms since `EPOCH_MS`. */
  until: number;
  /** The timestamp of the last ID issued. */
  time: number;
  sequence: number;
}

/**
 * Generates roughly time-ordered 64-bit IDs that stay unique even if clocks jump. Reuse the object.
 *
 * A worker uses only timestamps that it has reserved in the store, beyond all earlier reservations for its number.
 * Canceling one `next()` does not affect other callers.
 */
export class SnowflakeIds {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;
  #worker: ClaimedWorker | null = null;
  readonly #preparing: PreliminaryRequest<void>;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#source = source;
    this.#prefix = namePrefix("snowflake", name);
    this.#description = describeNamed("snowflake ids", name);
    this.#preparing = new PreliminaryRequest(source.store, () => this.#prepare(), isOutage);
  }

  /** Returns the next ID, a positive integer below 2^63. */
  async next(options?: CallOptions): Promise<bigint> {
    if (options !== undefined) options = checkOptions("snowflakeIds.next", options, is.CALL);
    const first = this.#tryNext();
    if (first !== null) return first;
    using ctx = new OperationContext(this.#source.store.clock, { ...options, label: this.#description });
    ctx.isPatient ||= options?.signal !== undefined;
    for (;;) {
      await this.#preparing.join(ctx);
      const id = this.#tryNext();
      if (id !== null) return id;
    }
  }

  /**
   * Returns the next ID without a request, or null if no worker number is held or its reserved timestamps are used up.
   */
  #tryNext(): bigint | null {
    const worker = this.#worker;
    if (worker === null || !worker.hold.held) return null;
    // The wall clock only orders the IDs. Uniqueness depends on `time` and `until` alone.
    const now = this.#source.store.clock.wallClock() - EPOCH_MS;
    let { time, sequence } = worker;
    if (now > time) {
      time = now;
      sequence = 0;
    } else {
      sequence += 1;
      if (sequence === SEQUENCES) {
        time += 1;
        sequence = 0;
      }
    }
    if (time >= worker.until) return null;
    assert(time > worker.time || sequence > worker.sequence, "an ID would be issued twice");
    worker.time = time;
    worker.sequence = sequence;
    return (BigInt(time) << (WORKER_BITS + SEQUENCE_BITS)) | (worker.number << SEQUENCE_BITS) | BigInt(sequence);
  }

  async #prepare(): Promise<void> {
    await withSession(this.#source, {}, async (session, ctx) => {
      if (this.#worker?.hold.held !== true) await this.#claimWorker(session, ctx);
      else await this.#reserve(this.#worker, ctx);
    });
  }

  /**
   * Claims a free worker number. The search starts at a random number, so that clients rarely contend for the same one.
   */
  async #claimWorker(session: Session, ctx: OperationContext): Promise<void> {
    const first = this.#source.store.random.uint32() % WORKERS;
    for (const number of candidates(session, this.#prefix, first)) {
      const key = `${this.#prefix}worker/${number}`;
      const request = { compare: [isAbsent(key)], success: [getOp(this.#untilKey(number))], failure: [] };
      const settled = await session.writes.take(request, { key, value: "" }, ctx);
      if (!settled.applied) continue;
      const hold = new Hold(`worker ${number} of ${this.#description}`, { session, key, revision: settled.revision });
      try {
        const found = settled.responses === null ? null : rangeAt(settled.responses, 0);
        await this.#startWorker(hold, number, found ?? (await this.#readUntil(number, ctx)), ctx);
        return;
      } catch (error) {
        // Worker numbers are limited, so a failed attempt must release its number.
        hold.release().catch(() => undefined);
        throw error;
      }
    }
    throw exhausted(this.#description, WORKERS);
  }

  /**
   * Activates a claimed worker number. Its IDs start above any ID that a previous holder of the number may have issued.
   */
  async #startWorker(hold: Hold, number: number, { kvs }: RangeResult, ctx: OperationContext): Promise<void> {
    const until = Number(parseCounterValue(kvs[0]?.value ?? null, this.#description));
    // Also start after this generator's own last ID, because the wall clock may have gone back since then.
    const time = Math.max(until - 1, this.#worker?.time ?? 0);
    const worker = { hold, number: BigInt(number), until, time, sequence: SEQUENCES - 1 };
    await this.#reserve(worker, ctx);
    this.#worker = worker;
  }

  #readUntil(number: number, ctx: OperationContext): Promise<RangeResult> {
    return ctx.race(this.#source.store.range(rangeRequest(this.#untilKey(number)), ctx.callOptions()));
  }

  /**
   * Extends the worker's reservation of timestamps, or releases the hold if its key is gone. Safe to repeat, because
   * the bound only increases and only the holder of the worker number writes it.
   */
  async #reserve(worker: ClaimedWorker, ctx: OperationContext): Promise<void> {
    const now = this.#source.store.clock.wallClock() - EPOCH_MS;
    const until = Math.max(now, worker.time) + RESERVE_MS;
    const key = this.#untilKey(Number(worker.number));
    const { session } = worker.hold;
    const request = {
      compare: [comparison(worker.hold.key, { createRevision: Number(worker.hold.fence) })],
      success: [putOp(key, `${until}`)],
      failure: [],
    };
    const marker = { key: worker.hold.key, value: `${until}` };
    const settled = await ctx.race(session.writes.transact(request, marker));
    if (settled.applied) worker.until = until;
    else await worker.hold[Symbol.asyncDispose]();
  }

  #untilKey(number: number): ByteString {
    return `${this.#prefix}until/${number}`;
  }
}

const triedNumbers = new SharedState<Set<number>>();

/** Yields every worker number, from `first` on. Those that the session has tried are probably taken, and come last. */
function* candidates(session: Session, prefix: ByteString, first: number): Generator<number, void, undefined> {
  const tried = triedNumbers.get(session, prefix, () => new Set());
  const skipped: number[] = [];
  for (let offset = 0; offset < WORKERS; offset++) {
    const number = (first + offset) % WORKERS;
    if (tried.has(number)) skipped.push(number);
    else {
      tried.add(number);
      yield number;
    }
  }
  yield* skipped;
}
