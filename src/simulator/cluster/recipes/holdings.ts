/** Writes down who holds what, and until when by its own knowledge. */
import type { Session } from "../../../client/session/session.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { EventTime } from "../history.ts";
import type { Holding } from "./history.ts";

/** How something is held, beside what the hold itself says. */
export type HoldMode = Pick<Holding, "resource" | "waitQueue" | "weight" | "limit" | "shares" | "ordered">;

/** Of something that one at a time holds. */
export const EXCLUSIVE = { weight: 1, limit: 1, shares: false, ordered: true } as const;

/** Something that can be lost. */
export interface Held {
  readonly key: ByteString;
  readonly fence: bigint | number;
  /** Whether it is held still, by what its program knows when it is asked. */
  readonly held: boolean;
  /** Aborted when it is over. */
  readonly signal: AbortSignal;
  /** Tells until when a process that sleeps believes that it holds it; absent: it is taken for over when it falls asleep. */
  readonly session?: Pick<Session, "heldUntil" | "store">;
}

/** Longer than a message takes on its way, ms. */
const MAX_MESSAGE_AGE_MS = 3_000;

interface ActiveHold {
  readonly holding: Holding;
  readonly hold: Held;
  /** True time at which a process that sleeps would learn of the end, were it asked; null: it does not sleep. */
  believesUntil: number | null;
}

export class HoldingRecorder {
  readonly holdings: Holding[] = [];
  readonly #moment: () => EventTime;
  readonly #activeHolds = new Map<ClientIncarnation, Set<ActiveHold>>();
  /** When the clock of a life went on that had stood still. */
  readonly #clockResumedAt = new Map<ClientIncarnation, number>();

  constructor(moment: () => EventTime) {
    this.#moment = moment;
  }

  moment(): EventTime {
    return this.#moment();
  }

  /** A program was let in just now. */
  granted(incarnation: ClientIncarnation, hold: Held, mode: HoldMode): Holding {
    const moment = this.#moment();
    const clockResumedAt = this.#clockResumedAt.get(incarnation) ?? Number.NEGATIVE_INFINITY;
    const holding: Holding = {
      ...mode,
      program: incarnation.name,
      key: hold.key,
      fence: Number(hold.fence),
      granted: moment,
      heldWhenGranted: hold.held,
      ended: hold.held ? null : moment,
      // What it learned then may have been on its way while its clock stood still.
      clockStopped: moment.at - clockResumedAt < MAX_MESSAGE_AGE_MS,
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

  /** A program gives up what it holds, before it says so to anybody. */
  released(incarnation: ClientIncarnation, holding: Holding): void {
    for (const active of this.#activeHolds.get(incarnation) ?? [])
      if (active.holding === holding) this.#ended(incarnation, active);
  }

  /** A process falls asleep: it does nothing more, and will compare its clock before it does anything again. */
  paused(incarnation: ClientIncarnation, now: number, clockStops: boolean): void {
    for (const active of this.#activeHolds.get(incarnation) ?? []) {
      const { session } = active.hold;
      if (clockStops) active.holding.clockStopped = true;
      else if (session === undefined) active.believesUntil = now;
      else active.believesUntil = now + (session.heldUntil - session.store.clock.now()) / incarnation.machine.rate;
    }
  }

  /** It goes on, and has not heard yet of what happened meanwhile. */
  resumed(incarnation: ClientIncarnation, now: number, clockStopped: boolean): void {
    if (clockStopped) this.#clockResumedAt.set(incarnation, now);
    for (const active of this.#activeHolds.get(incarnation) ?? []) {
      if (active.believesUntil === null) continue;
      if (now < active.believesUntil) active.believesUntil = null;
      else if (active.hold.session === undefined) incarnation.process.enter(() => this.#recheck(active));
    }
  }

  /** A process died: it does nothing more. */
  died(incarnation: ClientIncarnation): void {
    for (const active of this.#activeHolds.get(incarnation) ?? []) this.#ended(incarnation, active);
  }

  /** A program looks whether it holds something still. */
  #recheck(active: ActiveHold): void {
    if (active.hold.held) active.believesUntil = null;
  }

  #ended(incarnation: ClientIncarnation, active: ActiveHold): void {
    this.#activeHolds.get(incarnation)?.delete(active);
    const now = this.#moment();
    const { believesUntil, holding } = active;
    holding.ended ??= believesUntil === null || believesUntil > now.at ? now : { ...now, at: believesUntil };
  }
}
