/** Records which client holds each resource, and until when the client believes that it does. */
import type { Session } from "../../../client/session/session.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { EventTime } from "../history.ts";
import type { Holding } from "./history.ts";

/** The properties of a `Holding` that cannot be read from the hold object itself. */
export type HoldMode = Pick<Holding, "resource" | "waitQueue" | "weight" | "limit" | "shares" | "ordered">;

/** The mode of an exclusive lock. */
export const EXCLUSIVE = { weight: 1, limit: 1, shares: false, ordered: true } as const;

/** A lock, leadership or message claim that a client holds and can lose. */
export interface Held {
  readonly key: ByteString;
  readonly fence: bigint | number;
  /** Whether the client currently believes that it holds the resource. */
  readonly held: boolean;
  /** Aborted when the hold ends. */
  readonly signal: AbortSignal;
  /**
   * Determines how long a paused process believes that it holds the resource. If absent, the hold is assumed to end
   * when the process is paused.
   */
  readonly session?: Pick<Session, "heldUntil" | "store">;
}

/** An upper bound on message latency, in ms. */
const MAX_MESSAGE_AGE_MS = 3_000;

interface ActiveHold {
  readonly holding: Holding;
  readonly hold: Held;
  /**
   * For a paused process, the simulator time at which the hold expires by its own clock. Null if the process is not
   * paused.
   */
  believesUntil: number | null;
}

export class HoldingRecorder {
  readonly holdings: Holding[] = [];
  readonly #timestamp: () => EventTime;
  readonly #activeHolds = new Map<ClientIncarnation, Set<ActiveHold>>();
  /** For each incarnation, when its stopped clock last resumed. */
  readonly #clockResumedAt = new Map<ClientIncarnation, number>();

  constructor(timestamp: () => EventTime) {
    this.#timestamp = timestamp;
  }

  timestamp(): EventTime {
    return this.#timestamp();
  }

  /** Records that a client has just acquired a resource. */
  granted(incarnation: ClientIncarnation, hold: Held, mode: HoldMode): Holding {
    const timestamp = this.#timestamp();
    const clockResumedAt = this.#clockResumedAt.get(incarnation) ?? Number.NEGATIVE_INFINITY;
    const holding: Holding = {
      ...mode,
      program: incarnation.name,
      key: hold.key,
      fence: Number(hold.fence),
      granted: timestamp,
      heldWhenGranted: hold.held,
      ended: hold.held ? null : timestamp,
      // The grant may have been in flight while the client's clock was stopped.
      clockStopped: timestamp.at - clockResumedAt < MAX_MESSAGE_AGE_MS,
    };
    this.holdings.push(holding);
    if (!hold.held) return holding;
    const active: ActiveHold = { holding, hold, believesUntil: null };
    const holds = this.#activeHolds.get(incarnation) ?? new Set();
    this.#activeHolds.set(incarnation, holds);
    holds.add(active);
    hold.signal.addEventListener("abort", () => this.#ended(incarnation, active), { once: true });
    return holding;
  }

  /** Records that a client is releasing a hold. Call this before the release request is sent. */
  released(incarnation: ClientIncarnation, holding: Holding): void {
    for (const active of this.#activeHolds.get(incarnation) ?? [])
      if (active.holding === holding) this.#ended(incarnation, active);
  }

  /** Records that a process is paused. It does nothing until it resumes, and then checks its clock before acting. */
  paused(incarnation: ClientIncarnation, now: number, clockStops: boolean): void {
    for (const active of this.#activeHolds.get(incarnation) ?? []) {
      const { session } = active.hold;
      if (clockStops) active.holding.clockStopped = true;
      else if (session === undefined) active.believesUntil = now;
      else active.believesUntil = now + (session.heldUntil - session.store.clock.now()) / incarnation.machine.rate;
    }
  }

  /** Records that a process resumes. It has not yet received the messages that arrived during the pause. */
  resumed(incarnation: ClientIncarnation, now: number, clockStopped: boolean): void {
    if (clockStopped) this.#clockResumedAt.set(incarnation, now);
    for (const active of this.#activeHolds.get(incarnation) ?? []) {
      if (active.believesUntil === null) continue;
      if (now < active.believesUntil) active.believesUntil = null;
      else if (active.hold.session === undefined) incarnation.process.enter(() => this.#recheck(active));
    }
  }

  /** Records that a process died, which ends all of its holds. */
  died(incarnation: ClientIncarnation): void {
    for (const active of this.#activeHolds.get(incarnation) ?? []) this.#ended(incarnation, active);
  }

  /** Clears `believesUntil` if the resumed client still believes that it holds the resource. */
  #recheck(active: ActiveHold): void {
    if (active.hold.held) active.believesUntil = null;
  }

  #ended(incarnation: ClientIncarnation, active: ActiveHold): void {
    this.#activeHolds.get(incarnation)?.delete(active);
    const now = this.#timestamp();
    const { believesUntil, holding } = active;
    holding.ended ??= believesUntil === null || believesUntil > now.at ? now : { ...now, at: believesUntil };
  }
}
