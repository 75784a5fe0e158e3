/** Writes down who holds what, and until when by its own knowledge. */
import type { Session } from "../../../client/session/session.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { ProgramLife } from "../client-processes/client-process.ts";
import type { Moment } from "../history.ts";
import type { Holding } from "./history.ts";

/** How something is held, beside what the hold itself says. */
export type Manner = Pick<Holding, "resource" | "line" | "weight" | "limit" | "shares" | "ordered">;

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
const OLD_NEWS_MS = 3_000;

interface Open {
  readonly holding: Holding;
  readonly hold: Held;
  /** True time at which a process that sleeps would learn of the end, were it asked; null: it does not sleep. */
  believesUntil: number | null;
}

export class HoldingRecorder {
  readonly holdings: Holding[] = [];
  readonly #moment: () => Moment;
  readonly #open = new Map<ProgramLife, Set<Open>>();
  /** When the clock of a life went on that had stood still. */
  readonly #thawed = new Map<ProgramLife, number>();

  constructor(moment: () => Moment) {
    this.#moment = moment;
  }

  moment(): Moment {
    return this.#moment();
  }

  /** A program was let in just now. */
  granted(life: ProgramLife, hold: Held, manner: Manner): Holding {
    const moment = this.#moment();
    const thawed = this.#thawed.get(life) ?? Number.NEGATIVE_INFINITY;
    const holding: Holding = {
      ...manner,
      program: life.name,
      key: hold.key,
      fence: Number(hold.fence),
      granted: moment,
      heldWhenGranted: hold.held,
      ended: hold.held ? null : moment,
      // What it learned then may have been on its way while its clock stood still.
      clockStopped: moment.at - thawed < OLD_NEWS_MS,
    };
    this.holdings.push(holding);
    if (!hold.held) return holding;
    const open: Open = { holding, hold, believesUntil: null };
    const ofLife = this.#open.get(life) ?? new Set();
    this.#open.set(life, ofLife);
    ofLife.add(open);
    hold.signal.addEventListener("abort", () => this.#ended(life, open), { once: true });
    return holding;
  }

  /** A program gives up what it holds, before it says so to anybody. */
  givenUp(life: ProgramLife, holding: Holding): void {
    for (const open of this.#open.get(life) ?? []) if (open.holding === holding) this.#ended(life, open);
  }

  /** A process falls asleep: it does nothing more, and will compare its clock before it does anything again. */
  asleep(life: ProgramLife, now: number, clockStops: boolean): void {
    for (const open of this.#open.get(life) ?? []) {
      const { session } = open.hold;
      if (clockStops) open.holding.clockStopped = true;
      else if (session === undefined) open.believesUntil = now;
      else open.believesUntil = now + (session.heldUntil - session.store.clock.now()) / life.machine.rate;
    }
  }

  /** It goes on, and has not heard yet of what happened meanwhile. */
  awake(life: ProgramLife, now: number, clockStopped: boolean): void {
    if (clockStopped) this.#thawed.set(life, now);
    for (const open of this.#open.get(life) ?? []) {
      if (open.believesUntil === null) continue;
      if (now < open.believesUntil) open.believesUntil = null;
      else if (open.hold.session === undefined) life.process.enter(() => this.#look(open));
    }
  }

  /** A process died: it does nothing more. */
  died(life: ProgramLife): void {
    for (const open of this.#open.get(life) ?? []) this.#ended(life, open);
  }

  /** A program looks whether it holds something still. */
  #look(open: Open): void {
    if (open.hold.held) open.believesUntil = null;
  }

  #ended(life: ProgramLife, open: Open): void {
    this.#open.get(life)?.delete(open);
    const now = this.#moment();
    const { believesUntil, holding } = open;
    holding.ended ??= believesUntil === null || believesUntil > now.at ? now : { ...now, at: believesUntil };
  }
}
