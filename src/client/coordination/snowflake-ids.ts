/**
 * Numbers that nobody else gets, nearly in the order of time, without a call for most of them: 64 bits, 41 of time (ms
 * since 2024), 10 of a worker, 12 of a sequence.
 *
 *     snowflake/<name>//worker/<0…1023>     on the session's lease: the number of one program; value: as below
 *     snowflake/<name>//until/<0…1023>      stays: no id with a time from here on was given out by this worker, ms
 *
 * Promises: each id is given once, whatever clocks do: a worker gives out only times that it has reserved, and begins
 * behind what was reserved before. One program's ids grow.
 *
 * Does not promise: that ids of different programs are in the order of time: nearly so, where clocks are right.
 *
 * How it fails: `EXHAUSTED` when all 1024 workers are taken. Whose session is lost finds another worker with the next id.
 *
 * Sources: Twitter's snowflake and Hazelcast's Flake ids for the shape.
 */

import { assert } from "../../errors.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, RangeResult } from "../../shared/wire/kv.ts";
import type { CallOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { parseCounterValue } from "./counter.ts";
import { exhausted } from "./errors.ts";
import { Hold } from "./hold.ts";
import { withSession } from "./with-session.ts";

/** 2024-01-01T00:00:00Z, ms. */
const EPOCH_MS = 1_704_067_200_000;
const WORKERS = 1_024;
const WORKER_BITS = 10n;
const SEQUENCE_BITS = 12n;
const SEQUENCES = 4_096;
/** How far ahead times are reserved, ms. */
const RESERVE_MS = 10_000;

/** A worker's number, held, and the times that it may use. */
interface ClaimedWorker {
  readonly hold: Hold;
  readonly number: bigint;
  /** Not from here on, ms since the epoch. */
  until: number;
  /** The last id's. */
  time: number;
  sequence: number;
}

/** Generates roughly time-ordered 64-bit IDs that stay unique even if clocks jump. Reuse the object. */
export class SnowflakeIds {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;
  #worker: ClaimedWorker | null = null;
  #preparing: Promise<void> | null = null;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#source = source;
    this.#prefix = namePrefix("snowflake", name);
    this.#description = describeNamed("snowflake ids", name);
  }

  /** Returns the next ID, a positive integer below 2^63. */
  async next(options?: CallOptions): Promise<bigint> {
    if (options !== undefined) options = checkOptions("snowflakeIds.next", options, is.CALL);
    const first = this.#tryNext();
    if (first !== null) return first;
    using ctx = new OperationContext(this.#source.store.clock, { ...options, label: this.#description });
    for (;;) {
      // Whoever asks waits for as long as it wants, the preparing goes on for all.
      this.#preparing ??= this.#prepare().finally(() => {
        this.#preparing = null;
      });
      await ctx.race(this.#preparing);
      const id = this.#tryNext();
      if (id !== null) return id;
    }
  }

  /** Null: there is no worker, or its reserve is used up. */
  #tryNext(): bigint | null {
    const worker = this.#worker;
    if (worker === null || !worker.hold.held) return null;
    // The wall clock gives ids their order in time and nothing else: that none comes twice rests on `time` and `until`.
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

  /** Takes a number that nobody has, beginning anywhere, so that few try the same. */
  async #claimWorker(session: Session, ctx: OperationContext): Promise<void> {
    const first = this.#source.store.random.uint32() % WORKERS;
    for (let offset = 0; offset < WORKERS; offset++) {
      const number = (first + offset) % WORKERS;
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
        // There are not so many that each attempt could keep one.
        hold.release().catch(() => undefined);
        throw error;
      }
    }
    throw exhausted(this.#description, WORKERS);
  }

  /** Gives out ids behind those that a worker with this number may have given before. */
  async #startWorker(hold: Hold, number: number, { kvs }: RangeResult, ctx: OperationContext): Promise<void> {
    const until = Number(parseCounterValue(kvs[0]?.value ?? null, this.#description));
    // Behind this program's own ids, too: the wall clock may have gone back since the last of them.
    const time = Math.max(until - 1, this.#worker?.time ?? 0);
    const worker = { hold, number: BigInt(number), until, time, sequence: SEQUENCES - 1 };
    await this.#reserve(worker, ctx);
    this.#worker = worker;
  }

  #readUntil(number: number, ctx: OperationContext): Promise<RangeResult> {
    return ctx.race(this.#source.store.range(rangeRequest(this.#untilKey(number)), ctx.callOptions()));
  }

  /** May be made twice: it only ever grows, and only this worker's holder makes it. */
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
