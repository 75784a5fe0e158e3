/**
 * Decides whether a worker in reserve (`FleetView.isInReserve`) watches the keys that change with every keyed task:
 * backlog markers, slots, rate windows and tickets. While it is passive, its scans and polls read a sample of them instead.
 *
 *     watching ──(in reserve, and few tickets for a while)──────────────────────────────────────────▶ passive
 *              ◀─(becomes an admitter; many tickets; a task that nobody admits or releases in time)──
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp } from "../../../client/kv/multi-read.ts";
import { encodeKeyTime } from "../../../client/kv/ordered-ids.ts";
import { getOp, prefixEnd } from "../../../client/kv/requests.ts";
import type { Scheduled } from "../../../environment.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { MAX_RANKED_TICKETS, type Tickets } from "../../queue/claims/tickets.ts";
import { RESERVE_GRACE_MS } from "../../queue/fleet/delays.ts";
import type { FleetView } from "../../queue/fleet/fleet-view.ts";
import type { Sample } from "../../queue/fleet/sample.ts";
import type { Signal } from "../format/task/keys.ts";
import { CheckLoop } from "../store/check-loop.ts";
import { isLimit, type Service } from "../store/service.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { KeyLimiter } from "./key-limiter.ts";

/** How long the watch must be needless before it ends. It is longer after the first time, because a return reads all keys. */
const FIRST_CALM_MS = 1_000;
const CALM_MS = 10_000;
/** The single watch is split at its latest revision, which must be too recent to have been compacted. */
const MAX_SPLIT_AGE_MS = 5_000;
/** The shortest time between a worker's samples of the markers. */
const SAMPLE_INTERVAL_MS = 100;
const SAMPLED_MARKERS = 8;
/** The average time between the whole reserve's reads of sampled backlogs, at least. */
const AUDIT_INTERVAL_MS = 250;

export interface LimitsWatch {
  stopLimits(): void;
  /** Resolves when the keys have been read. */
  startLimits(): Promise<void>;
}

interface Parts {
  readonly fleet: FleetView;
  readonly limiter: KeyLimiter;
  readonly tickets: Tickets | undefined;
  readonly watch: LimitsWatch;
}

export class Reserve implements Service {
  readonly #typeContext: TaskTypeContext;
  readonly #parts: Parts;
  readonly #audits: CheckLoop;
  /** The workers of a type whose tasks have no keys keep their single watch. */
  #state: "unused" | "watching" | "passive" | "closed" = "unused";
  /** Set while the worker reads the keys that it starts to watch. */
  #loading: Promise<void> | undefined;
  #timer: Scheduled | undefined;
  #wasPassive = false;
  #usedAt = 0;
  #nextSampleAt = Number.NEGATIVE_INFINITY;
  /** The last marker of the previous sample, if more follow. */
  #cursor: ByteString | undefined;

  constructor(typeContext: TaskTypeContext, parts: Parts) {
    this.#typeContext = typeContext;
    this.#parts = parts;
    this.#audits = new CheckLoop(typeContext, "admit tasks that have a key", (key, ctx) => this.#audit(key, ctx));
  }

  onFleetChange(): void {
    this.#update();
  }

  onEvent(signal: Signal): void {
    if (isLimit(signal)) this.onUse();
  }

  /** Called if the type has per-key limits, and after each event that concerns them. */
  onUse(): void {
    this.#usedAt = this.#typeContext.store.clock.now();
    if (this.#state === "unused") this.#state = "watching";
    this.#update();
  }

  close(): void {
    this.#state = "closed";
    this.#timer?.cancel();
    this.#audits.close();
  }

  /** See `Sampler`. */
  sample(): Sample | undefined {
    const { keys, store } = this.#typeContext;
    const { tickets } = this.#parts;
    if (this.#state !== "passive") return tickets && this.#loading && { reads: [], observe: () => this.#loading };
    const reads = tickets ? [getPrefixOp(keys.allTickets, { limit: MAX_RANKED_TICKETS + 1, maxCount: 0 })] : [];
    if (store.clock.now() >= this.#nextSampleAt) {
      this.#nextSampleAt = store.clock.now() + SAMPLE_INTERVAL_MS;
      const markers = keys.backlogMarker("");
      const from = this.#cursor === undefined ? markers : `${this.#cursor}\0`;
      const overdue = `${keys.allDelayedKeyed}${encodeKeyTime(Math.max(0, store.clock.wallClock() - RESERVE_GRACE_MS))}`;
      reads.push(
        getOp(from, { rangeEnd: prefixEnd(markers), keysOnly: true, limit: SAMPLED_MARKERS, maxCount: 0 }),
        getOp(keys.allDelayedKeyed, { rangeEnd: overdue, keysOnly: true, limit: 1, maxCount: 0 }),
      );
    }
    return {
      reads,
      observe: (results) => {
        const found = results.map(({ kvs }) => kvs);
        if (tickets !== undefined) this.#onTickets(tickets, found.shift() ?? []);
        const [markers, overdue = []] = found;
        if (overdue.length > 0) this.#watch();
        if (markers !== undefined) this.#onMarkers(markers);
        return tickets && this.#loading;
      },
    };
  }

  #update(): void {
    if (this.#state === "unused" || this.#state === "closed") return;
    const { fleet, tickets } = this.#parts;
    if (!fleet.isInReserve || (tickets?.size ?? 0) > MAX_RANKED_TICKETS) {
      this.#timer?.cancel();
      this.#timer = undefined;
      this.#watch();
    } else if (this.#state === "watching") {
      this.#timer ??= this.#typeContext.store.clock.after(this.#wasPassive ? CALM_MS : FIRST_CALM_MS, () =>
        this.#onCalm(),
      );
    }
  }

  #onCalm(): void {
    const { fleet, limiter, tickets, watch } = this.#parts;
    this.#timer = undefined;
    const isNeeded = !fleet.isInReserve || limiter.isTakingOver || this.#loading !== undefined;
    if (isNeeded) return this.#update();
    if (!this.#wasPassive && this.#typeContext.store.clock.now() - this.#usedAt > MAX_SPLIT_AGE_MS) return;
    this.#state = "passive";
    this.#wasPassive = true;
    watch.stopLimits();
    // The tickets stay until the next sample, because scans have left their messages to them.
    if (tickets !== undefined) tickets.sampledAt = this.#typeContext.store.clock.now();
  }

  #watch(): void {
    if (this.#state !== "passive") return;
    const { tickets, watch } = this.#parts;
    this.#state = "watching";
    if (tickets !== undefined) tickets.sampledAt = undefined;
    this.#loading = watch.startLimits().then(() => {
      this.#loading = undefined;
    });
    this.#update();
  }

  #onTickets(tickets: Tickets, kvs: readonly KeyValue[]): void {
    if (this.#state !== "passive") return;
    if (kvs.length > MAX_RANKED_TICKETS) return this.#watch();
    const { keys, store } = this.#typeContext;
    const added = new Map(kvs.map((kv) => [kv.key, kv]));
    tickets.sampledAt = store.clock.now();
    for (const { ticketKey, kv } of tickets.all()) {
      if (added.get(ticketKey)?.modRevision === kv.createRevision) added.delete(ticketKey);
      else tickets.delete(ticketKey);
    }
    for (const kv of [...added.values()].sort((a, b) => a.modRevision - b.modRevision)) {
      const signal = keys.parseSignal(kv.key);
      if (signal?.type === "ticket") this.#parts.limiter.onTicket(signal.limitKey, kv, true);
    }
  }

  #onMarkers(kvs: readonly KeyValue[]): void {
    if (this.#state !== "passive") return;
    const { keys, store } = this.#typeContext;
    const { fleet, limiter } = this.#parts;
    this.#cursor = kvs.length === SAMPLED_MARKERS ? kvs.at(-1)?.key : undefined;
    for (const { key } of kvs) {
      const limitKey = key.slice(keys.backlogMarker("").length);
      if (limiter.isPaused(limitKey)) continue;
      // Random, so that the workers do not all pause at the same time.
      this.#nextSampleAt = store.clock.now() + (store.random.uint32() % (2 * AUDIT_INTERVAL_MS)) * fleet.members.length;
      this.#audits.notify(limitKey);
    }
  }

  /** A marker alone shows no failure, because its key may be at its limits. */
  async #audit(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const { limiter } = this.#parts;
    const first = await limiter.nextAdmissible(limitKey, ctx);
    if (first === undefined) return false;
    await ctx.sleep(RESERVE_GRACE_MS);
    if (this.#state !== "passive") return false;
    const second = await limiter.nextAdmissible(limitKey, ctx);
    if (second?.key === first.key && second.modRevision === first.modRevision) {
      limiter.takeOver();
      this.#watch();
    }
    return false;
  }
}
