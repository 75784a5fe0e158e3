/**
 * Keeps messages that return again and again (snoozes, retries, resumed tasks) from starving the others. They keep their
 * message IDs, so they always sort before newer messages of their priority.
 *
 * A consumer remembers the last message that it took from each partition, and counts the repeats: the messages that it
 * takes from before that cursor. After `MIN_REPEATS`, it sweeps: it takes as many messages from after the cursors.
 * Without repeats there is no sweep, and messages that have not run yet stay in order in either case.
 *
 *     a round: sweep own partitions to their ends ─▶ sweep the others, whose owners may be busy ─▶ reset the cursors
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { messageIdOf } from "../../storage/layout.ts";
import type { Candidate } from "./claimer.ts";

/** Fewer repeats than this keep their position before newer messages. */
export const MIN_REPEATS = 8;
/** Concurrent sends commit out of order, so a message counts as a repeat only this many ms after the cursor passed it. */
const REORDER_MS = 100;
/** A round that never reaches the end, because messages keep arriving, ends after this many. The next is twice as long. */
const FIRST_ROUND_LIMIT = 4_096;
const MAX_RELEASED = 1_024;

/** Where a scan lists the messages of one priority, instead of at the start of each partition. */
export interface Sweep {
  readonly priority: string;
  /** The `order` of the last message that was taken, by partition. */
  readonly cursors: ReadonlyMap<number, ByteString>;
  /** Whether the consumer's own partitions are finished, so that it lists the others. */
  readonly isStealing: boolean;
}

interface Round extends Sweep {
  readonly cursors: Map<number, ByteString>;
  isStealing: boolean;
  /** The repeats that no sweep has made up for. */
  repeats: number;
  swept: number;
  limit: number;
}

export class Rotation {
  readonly #rounds = new Map<string, Round>();
  /** The IDs of prefetched messages that were released without running. Taking them again is not a repeat. */
  readonly #released = new Set<ByteString>();
  #sweep: Round | null = null;
  /** The highest message ID taken: so far, at `#markedAt`, and at least `REORDER_MS` before that. */
  #highest = "";
  #marked = "";
  #settled = "";
  #markedAt = Number.NEGATIVE_INFINITY;

  /** The sweep from which the next messages must be taken, or null to take the first ones. */
  get sweep(): Sweep | null {
    return this.#sweep;
  }

  /** Records the candidates that the consumer is about to claim. */
  recordTaken(candidates: readonly Candidate[], now: number): void {
    if (now - this.#markedAt >= REORDER_MS) {
      [this.#settled, this.#marked, this.#markedAt] = [this.#marked, this.#highest, now];
    }
    const sweep = this.#sweep;
    for (const candidate of candidates) {
      if (candidate.type !== "message") continue;
      const { partition, order } = candidate;
      const round = this.#roundOf(order.charAt(0));
      const messageId = messageIdOf(order);
      const wasReleased = this.#released.size > 0 && this.#released.delete(messageId);
      if (messageId > this.#highest) this.#highest = messageId;
      if (order > (round.cursors.get(partition) ?? "")) {
        round.cursors.set(partition, order);
        if (round !== sweep) continue;
        round.repeats -= 1;
        round.swept += 1;
      } else if (!wasReleased && messageId <= this.#settled) round.repeats += 1;
    }
    if (sweep !== null && sweep.swept >= sweep.limit) {
      sweep.limit *= 2;
      restart(sweep);
    }
    this.#chooseSweep();
  }

  /** Records that a message group was released because its messages were redelivered `MIN_REPEATS` times. */
  recordGroupRepeats(priority: number): void {
    const round = this.#roundOf(`${priority}`);
    round.repeats = Math.max(round.repeats, MIN_REPEATS);
  }

  recordReleased(messageId: ByteString): void {
    const [oldest] = this.#released.add(messageId);
    if (oldest !== undefined && this.#released.size > MAX_RELEASED) this.#released.delete(oldest);
  }

  /** Records that the partitions of `sweep` have no more messages after their cursors. */
  recordEnd({ priority, isStealing }: Sweep): void {
    const round = this.#roundOf(priority);
    if (isStealing) restart(round);
    else round.isStealing = true;
    this.#chooseSweep();
  }

  /** Continues the current sweep until it has made up for the repeats, unless a more urgent priority needs one. */
  #chooseSweep(): void {
    let next = this.#sweep !== null && this.#sweep.repeats > 0 ? this.#sweep : null;
    for (const round of this.#rounds.values()) {
      if (round.repeats >= MIN_REPEATS && (next === null || round.priority < next.priority)) next = round;
    }
    this.#sweep = next;
  }

  #roundOf(priority: string): Round {
    let round = this.#rounds.get(priority);
    if (round === undefined) {
      round = { priority, cursors: new Map(), isStealing: false, repeats: 0, swept: 0, limit: FIRST_ROUND_LIMIT };
      this.#rounds.set(priority, round);
    }
    return round;
  }
}

function restart(round: Round): void {
  round.cursors.clear();
  round.isStealing = false;
  round.repeats = 0;
  round.swept = 0;
}
