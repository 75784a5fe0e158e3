/**
 * Lets a task worker without a free handler pass a partition on, so that its new task need not wait for a grace period.
 *
 *     the owner is full ──">0,2"──▶ rank 0 is full ──">2"──▶ rank 2 is full ──">"──▶ the owner pauses its passes
 *
 * A pass is a wake-up of the partition with a route of ranks (`roster.ts`) among its names. The first rank scans the
 * partition at once, or passes it on. Only one worker acts at a time, so a slow store makes none compete.
 * It is a hint: the partition stays dirty for its owner and the deputies, and a claim decides. Does no I/O.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";

/** The pause doubles while all workers stay full, so that an overloaded fleet writes few passes. */
const MIN_PAUSE_MS = 50;
const MAX_PAUSE_MS = 1_000;
/** After this long without a returned pass, the pause is the shortest again. */
const CALM_MS = 1_000;
const MARK = ">";

export type Route = readonly number[];

export interface Pass {
  readonly partition: number;
  readonly route: Route;
}

export function encodeRoute(route: Route): ByteString {
  return `${MARK}${route.join()}`;
}

/** Returns the route in the value of a wake-up key, if it has one. */
export function routeIn(names: ByteString): Route | undefined {
  if (!names.includes(MARK)) return undefined;
  const [ranks = ""] = names.slice(names.indexOf(MARK) + 1).split(" ", 1);
  return ranks === "" ? [] : ranks.split(",").map(Number);
}

export class Passes {
  /** The partitions that this worker must scan or pass on. Its own have no route yet. */
  readonly #pending = new Map<number, { readonly revision: number; readonly rest?: Route }>();
  #pauseMs = 0;
  #pausedUntil = Number.NEGATIVE_INFINITY;

  /** Records a wake-up of an own partition. */
  onWoken(partition: number, revision: number): void {
    this.#pending.set(partition, { revision });
  }

  /** Records a pass to this worker. */
  onReceived(partition: number, revision: number, rest: Route): void {
    this.#pending.set(partition, { revision, rest });
  }

  /** Records that no worker of a route had a free handler. */
  onReturned(now: number): void {
    if (now < this.#pausedUntil) return;
    const isCalm = now > this.#pausedUntil + CALM_MS;
    this.#pauseMs = isCalm ? MIN_PAUSE_MS : Math.min(MAX_PAUSE_MS, 2 * this.#pauseMs);
    this.#pausedUntil = now + this.#pauseMs;
  }

  /** Records that a scan has taken all that the wake-ups up to `revision` have announced. */
  onScanned(partition: number, revision: number): void {
    if ((this.#pending.get(partition)?.revision ?? 0) <= revision) this.#pending.delete(partition);
  }

  isReceived(partition: number): boolean {
    return this.#pending.get(partition)?.rest !== undefined;
  }

  /** Removes the pending partitions, and returns the passes that a full worker must write. */
  take(routeOf: (partition: number) => Route, now: number): readonly Pass[] {
    const passes: Pass[] = [];
    for (const [partition, { rest }] of this.#pending) {
      const route = rest ?? (now < this.#pausedUntil ? [] : routeOf(partition));
      if (rest !== undefined || route.length > 0) passes.push({ partition, route });
    }
    this.#pending.clear();
    return passes;
  }
}
