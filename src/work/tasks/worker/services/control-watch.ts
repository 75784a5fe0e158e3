/**
 * Watches a task type's control keys for a worker's services. One watch covers them all, until the worker first
 * stops following the per-key limits (`../../limits/reserve.ts`). From then on, each range between those has its own:
 *
 *     limits:   d  f/              l/  n/      ticket/
 *     always:          format  j/          o/           via-sql  w/  with-groups  x/  y/  z/
 */

import type { KeyRange } from "../../../../client/kv/list-and-watch.ts";
import { prefixEnd, prefixRange } from "../../../../client/kv/requests.ts";
import {
  type RangeReader,
  type ScanOptions,
  scanAndWatch,
  type WatchPosition,
} from "../../../../client/kv/scan-and-watch.ts";
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import { checkFormat } from "../../../storage/format-version.ts";
import type { LimitsWatch } from "../../limits/reserve.ts";
import { isLimit, type Section, type Service } from "../../store/service.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The sections that every worker watches. */
const PERMANENT: readonly (readonly [Section, from: string, to?: string])[] = [
  ["dependencies", "f0", "l/"],
  ["overrides", "n0", "t"],
  ["notices", "u"],
];

export class ControlWatch implements LimitsWatch {
  readonly #typeContext: TaskTypeContext;
  #services: readonly Service[] = [];
  readonly #ended = Promise.withResolvers<void>();
  readonly #stop = new AbortController();
  /** Ends the watch that includes the limits. */
  #stopLimits = new AbortController();
  /** That of the single watch, or null once it has been split. */
  #position: WatchPosition | null = { revision: 0 };

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
  }

  /**
   * Resolves when `signal` is aborted or the store is closed.
   * @throws QuorateError if a watch fails permanently; `MISMATCH` if the type has a newer format
   */
  async run(services: readonly Service[], signal: AbortSignal): Promise<void> {
    this.#services = services;
    const reader = this.#readerFor(services);
    const position = this.#position ?? { revision: 0 };
    signal.addEventListener("abort", () => this.#ended.resolve(), { once: true });
    void this.#watch(prefixRange(this.#typeContext.keys.signals), reader, this.#stopLimits, { position });
    try {
      await this.#ended.promise;
    } finally {
      this.#stop.abort(signal.reason);
      this.#stopLimits.abort(signal.reason);
    }
  }

  stopLimits(): void {
    const position = this.#position;
    this.#position = null;
    if (position !== null) {
      for (const [section, from, to] of PERMANENT) {
        const reader = this.#readerFor(this.#servicesOf(section));
        void this.#watch(this.#range(from, to), reader, this.#stop, { position: { ...position } });
      }
    }
    this.#stopLimits.abort();
    for (const service of this.#servicesOf("limits")) service.suspend?.();
  }

  async startLimits(): Promise<void> {
    if (this.#stop.signal.aborted) return;
    const scanned = Promise.withResolvers<void>();
    const limits = this.#readerFor(this.#servicesOf("limits"));
    const reader: RangeReader = {
      ...limits,
      onEvent: (event) => {
        if (isLimit(this.#typeContext.keys.parseSignal(event.kv.key))) this.#onEvent(event);
      },
      onScanned: () => {
        limits.onScanned?.();
        scanned.resolve();
      },
    };
    // Markers come after the tickets, or their keys would seem to need more.
    const parts = [this.#range("t", "u"), this.#range("", "f0"), this.#range("l/", "n0")];
    this.#stopLimits = new AbortController();
    await Promise.race([scanned.promise, this.#watch(this.#range("", "u"), reader, this.#stopLimits, { parts })]);
  }

  #servicesOf(section: Section): readonly Service[] {
    return this.#services.filter((service) => service.section === section);
  }

  #readerFor(services: readonly Service[]): RangeReader {
    return {
      onReset: () => {
        for (const service of services) service.reset?.();
      },
      onEvent: this.#onEvent,
      onScanned: () => {
        for (const service of services) service.onScanned?.();
      },
    };
  }

  #range(from: string, to?: string): KeyRange {
    const { signals } = this.#typeContext.keys;
    return { key: `${signals}${from}`, rangeEnd: to === undefined ? prefixEnd(signals) : `${signals}${to}` };
  }

  async #watch(range: KeyRange, reader: RangeReader, { signal }: AbortController, options: ScanOptions): Promise<void> {
    const { store, keys } = this.#typeContext;
    // These notices only prompt reads, so their order among the other keys does not matter.
    options = { ...options, acceptsEarly: ({ kv }, isCertain) => isCertain && keys.isArrivalNotice(kv.key) };
    try {
      await outsideTrace(() => scanAndWatch(store, range, reader, signal, options));
      if (!signal.aborted) this.#ended.resolve();
    } catch (error) {
      this.#ended.reject(error);
    }
  }

  readonly #onEvent: RangeReader["onEvent"] = ({ type, kv }) => {
    const { keys, layout, settings } = this.#typeContext;
    if (type === "put" && kv.key === layout.format) checkFormat(layout, kv);
    settings.observe(kv, type === "put");
    const signal = keys.parseSignal(kv.key);
    if (signal !== null) for (const service of this.#services) service.onEvent?.(signal, kv, type === "put");
  };
}
