/**
 * Which lanes a consumer looks into: its own first, those of others when they have waited.
 *
 *     clean ──(wake, poll)──▶ dirty ──(own: at once; another's: after a while)──▶ looked into ──▶ clean, if all was seen
 *
 * A wake names the messages that came with it. If nothing else is to be looked for, these can be claimed at once, and the
 * look comes after.
 *
 * Every lane belongs to one of the consumers (rendezvous hashing), so that they do not fight for the same messages. That
 * is a hint and no lock: who idles takes from any, and the claims decide. Of more consumers than lanes some own none: these
 * help with the lane for which they come first after its owner, so that they do not all meet at the same messages.
 */

import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Placement, PlacementNode } from "../../placement/placement.ts";
import { rendezvous } from "../../placement/rendezvous.ts";
import type { IdleLanes } from "./handoff.ts";

interface Lane {
  dirtySince: number | null;
  /** Of the wake that made it dirty; 0: it was no wake. */
  firstRevision: number;
  /** The last wake that was told. */
  revision: number;
  own: boolean;
  /** Another's, to be helped with before all others. */
  helped: boolean;
}

/** A message that has just come into a lane. */
export interface Arrival {
  readonly lane: number;
  /** Its key after that of the lane's messages. */
  readonly name: ByteString;
  /** Its create revision. */
  readonly revision: number;
}

/** How long the owner of a lane has for itself, ms. */
const GRACE_MS = 30;

export class Lanes {
  readonly #lanes: readonly Lane[];
  #members = "";
  #placed: Placement | null = null;
  #self = "";
  #isInDoubt = true;
  /** Of one revision. */
  #arrivals: Arrival[] = [];

  constructor(count: number, now: number) {
    this.#lanes = Array.from({ length: count }, () => ({
      dirtySince: now - GRACE_MS,
      firstRevision: 0,
      revision: 0,
      own: true,
      helped: false,
    }));
  }

  /** Divides them among all who consume, in proportion to their weights: how many messages they hold at once. */
  share(members: readonly PlacementNode[], self: string, now: number): void {
    const signature = members.map(({ id, weight }) => `${id}*${weight}`).join();
    if (signature === this.#members) return;
    this.#members = signature;
    const placed = rendezvous(members);
    this.#placed = placed;
    this.#self = self;
    const turns = this.#lanes.map((_, at) => this.turnOf(`${at}`));
    const nearest = Math.min(...turns);
    for (const [at, lane] of this.#lanes.entries()) {
      const wasNear = lane.own || lane.helped;
      lane.own = turns[at] === 0;
      lane.helped = nearest > 0 && at === turns.indexOf(nearest);
      // Whoever had it is gone, perhaps, and with it the claims there.
      if (!wasNear && (lane.own || lane.helped)) this.#doubt(lane, now);
    }
  }

  /** Returns the consumer's own partitions, or null if it has none or one may have unclaimed messages. */
  idle(): IdleLanes | null {
    const lanes: number[] = [];
    let revision = 0;
    for (const [at, lane] of this.#lanes.entries()) {
      if (!lane.own) continue;
      if (lane.dirtySince !== null) return null;
      lanes.push(at);
      revision = Math.max(revision, lane.revision);
    }
    return lanes.length === 0 ? null : { revision, lanes };
  }

  isOwn(at: number): boolean {
    return this.#lanes[at]?.own === true;
  }

  /** How many others come before this one for a key. */
  turnOf(key: string): number {
    let turn = 0;
    for (const { id } of this.#placed?.preference(key) ?? []) {
      if (id === this.#self) break;
      turn += 1;
    }
    return turn;
  }

  /** @param names of messages that came into it at this revision, with spaces between; not all that came need be named */
  wake(at: number, revision: number, now: number, names: ByteString): void {
    const lane = this.#lanes[at];
    if (lane === undefined) return;
    if (names !== "" && lane.own && lane.dirtySince === null && this.#isIdleBut(revision)) {
      for (const name of names.split(" ")) this.#arrivals.push({ lane: at, name, revision });
    }
    // Not the maximum: revisions can go back after a restore.
    lane.revision = revision;
    if (lane.dirtySince !== null) return;
    lane.dirtySince = now;
    lane.firstRevision = revision;
  }

  /** Something may be there that no wake told of. */
  wakeAll(now: number): void {
    for (const lane of this.#lanes) this.#doubt(lane, now);
  }

  /** `wakeAll` for those lanes alone that others leave to this consumer. */
  wakeNear(now: number): void {
    for (const lane of this.#lanes) if (lane.own || lane.helped) this.#doubt(lane, now);
  }

  #doubt(lane: Lane, now: number): void {
    this.#isInDoubt = true;
    if (lane.dirtySince !== null) return;
    lane.dirtySince = now - GRACE_MS;
    lane.firstRevision = 0;
  }

  /** Whether the next look must find all that there is: what wakes told of, the member that told it knows, too. */
  get isInDoubt(): boolean {
    return this.#isInDoubt;
  }

  /** Somebody has looked, and found all that there is. */
  assured(): void {
    this.#isInDoubt = false;
  }

  /** Everything that was there at a revision has been seen. */
  seen(at: number, revision: number): void {
    const lane = this.#lanes[at];
    if (lane !== undefined && lane.revision <= revision) lane.dirtySince = null;
  }

  /** What came while nothing else was to be looked for; once. Its lanes are still to be looked into. */
  takeArrivals(): readonly Arrival[] {
    return this.#arrivals.splice(0);
  }

  /** Own ones; if none of these is dirty, others' that have waited, that which it helps with first. */
  toLookInto(now: number): readonly number[] {
    this.#arrivals = [];
    const dirty = [...this.#lanes.entries()].filter(([, lane]) => lane.dirtySince !== null);
    const own = dirty.filter(([, lane]) => lane.own);
    const open = own.length > 0 ? own : dirty.filter(([, lane]) => now - (lane.dirtySince ?? now) >= GRACE_MS);
    const helped = open.filter(([, lane]) => lane.helped);
    return (helped.length > 0 ? helped : open).map(([at]) => at);
  }

  /** Whether all own lanes are clean, but for what came at a revision: what waits comes first. */
  #isIdleBut(revision: number): boolean {
    return this.#lanes.every((lane) => !lane.own || lane.dirtySince === null || lane.firstRevision === revision);
  }

  /** When others' lanes may be looked into; ms from now; null: there is nothing to wait for. */
  graceLeftMs(now: number): number | null {
    const left = this.#lanes
      .filter(({ dirtySince }) => dirtySince !== null)
      .map(({ dirtySince }) => Math.max(0, GRACE_MS - (now - (dirtySince ?? now))));
    return left.length === 0 ? null : Math.min(...left);
  }
}
