/**
 * Watches a task type's control keys, and dispatches their changes. One watch covers them all, until the worker first
 * stops following the per-key limits (`../limits/reserve.ts`). From then on, each range between those has its own:
 *
 *     limits:   d  f/              l/  n/      ticket/
 *     always:          format  j/          o/           w/  z/
 */
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import type { KeyRange } from "../../../kv/list-and-watch.ts";
import { prefixEnd, prefixRange } from "../../../kv/requests.ts";
import { type RangeReader, type ScanOptions, scanAndWatch, type WatchPosition } from "../../../kv/scan-and-watch.ts";
import { checkFormat } from "../../queue/store/format-version.ts";
import type { KeyLimiter } from "../limits/key-limiter.ts";
import type { KeyedPromoter } from "../limits/keyed-promoter.ts";
import type { OverrideView } from "../limits/override-view.ts";
import type { LimitsWatch } from "../limits/reserve.ts";
import type { Signal } from "../state/keys.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { DependencyResolver } from "./dependency-resolver.ts";
import type { Resumer } from "./resumer.ts";

/** Receivers of the control signals. */
export interface SignalHandlers {
  readonly resolver: DependencyResolver;
  readonly limiter: KeyLimiter;
  readonly overrides: OverrideView;
  readonly promoter: KeyedPromoter;
  readonly resumer: Resumer;
  /** Called after each event of the per-key limits. */
  readonly onLimitEvent: () => void;
  /** Called when a message or the outcome of a child has arrived for a task, or a rewind has interrupted it. */
  readonly onNotice: (id: string, isInterrupted: boolean) => void;
  /**
   * Called with the request's value when a task's cancellation is requested, and with null when the request is deleted
   * because the task has finished.
   */
  readonly onCancellation: (id: string, request: string | null) => void;
}

type Reader = Omit<RangeReader, "onEvent">;

export class ControlWatch implements LimitsWatch {
  readonly #typeContext: TaskTypeContext;
  readonly #handlers: SignalHandlers;
  readonly #cancelled = new Set<string>();
  readonly #ended = Promise.withResolvers<void>();
  readonly #stop = new AbortController();
  /** Ends the watch that includes the limits. */
  #stopLimits = new AbortController();
  /** That of the single watch, or null once it has been split. */
  #position: WatchPosition | null = { revision: 0 };
  #hasUpdatedMark = false;

  constructor(typeContext: TaskTypeContext, handlers: SignalHandlers) {
    this.#typeContext = typeContext;
    this.#handlers = handlers;
  }

  /**
   * Resolves when `signal` is aborted or the store is closed.
   * @throws QuorateError if a watch fails permanently; `MISMATCH` if the type has a newer format
   */
  async run(signal: AbortSignal): Promise<void> {
    const readers = this.#permanent().map(([, each]) => each);
    const reader: RangeReader = {
      onReset: () => {
        this.#handlers.limiter.reset();
        for (const each of readers) each.onReset();
      },
      onEvent: this.#onEvent,
      onScanned: () => {
        for (const each of readers) each.onScanned?.();
      },
    };
    const position = this.#position ?? { revision: 0 };
    signal.addEventListener("abort", () => this.#ended.resolve(), { once: true });
    void this.#watch(prefixRange(this.#typeContext.keys.signals), reader, this.#stopLimits, { position });
    try {
      await this.#ended.promise;
    } finally {
      this.#stop.abort();
      this.#stopLimits.abort();
    }
  }

  stopLimits(): void {
    const position = this.#position;
    this.#position = null;
    if (position !== null) {
      for (const [range, reader] of this.#permanent()) {
        void this.#watch(range, { ...reader, onEvent: this.#onEvent }, this.#stop, { position: { ...position } });
      }
    }
    this.#stopLimits.abort();
    this.#handlers.limiter.suspend();
    this.#handlers.promoter.suspend();
  }

  async startLimits(): Promise<void> {
    if (this.#stop.signal.aborted) return;
    const scanned = Promise.withResolvers<void>();
    const reader: RangeReader = {
      onReset: () => this.#handlers.limiter.reset(),
      onEvent: (event) => {
        if (isLimit(this.#typeContext.keys.parseSignal(event.kv.key))) this.#onEvent(event);
      },
      onScanned: () => scanned.resolve(),
    };
    // Markers come after the tickets, or their keys would seem to need more.
    const parts = [this.#range("t", "u"), this.#range("", "f0"), this.#range("l/", "n0")];
    this.#stopLimits = new AbortController();
    await Promise.race([scanned.promise, this.#watch(this.#range("", "u"), reader, this.#stopLimits, { parts })]);
  }

  /** The ranges that every worker watches. */
  #permanent(): readonly (readonly [KeyRange, Reader])[] {
    const { settings, codec } = this.#typeContext;
    const { resolver, overrides, resumer, onCancellation } = this.#handlers;
    const updateMark = (): void => {
      if (!this.#hasUpdatedMark) void settings.updateMark(codec.cipher.encryption);
      this.#hasUpdatedMark = true;
    };
    const onOverridesRead = (): void => {
      overrides.isComplete = true;
    };
    const forgetNotices = (): void => {
      resumer.reset();
      for (const id of this.#cancelled) onCancellation(id, null);
      this.#cancelled.clear();
    };
    return [
      [this.#range("f0", "l/"), { onReset: () => resolver.reset(), onScanned: updateMark }],
      [this.#range("n0", "t"), { onReset: () => overrides.reset(), onScanned: onOverridesRead }],
      [this.#range("u"), { onReset: forgetNotices }],
    ];
  }

  #range(from: string, to?: string): KeyRange {
    const { signals } = this.#typeContext.keys;
    return { key: `${signals}${from}`, rangeEnd: to === undefined ? prefixEnd(signals) : `${signals}${to}` };
  }

  async #watch(range: KeyRange, reader: RangeReader, { signal }: AbortController, options: ScanOptions): Promise<void> {
    try {
      await outsideTrace(() => scanAndWatch(this.#typeContext.store, range, reader, signal, options));
      if (!signal.aborted) this.#ended.resolve();
    } catch (error) {
      this.#ended.reject(error);
    }
  }

  readonly #onEvent: RangeReader["onEvent"] = ({ type, kv }) => {
    const { keys, layout, settings } = this.#typeContext;
    const { resolver, limiter, overrides, promoter, resumer, onCancellation, onNotice } = this.#handlers;
    if (type === "put" && kv.key === layout.format) checkFormat(layout, kv);
    settings.observe(kv, type === "put");
    const control = keys.parseSignal(kv.key);
    switch (control?.type) {
      case "cancellation":
        if (type === "put") this.#cancelled.add(control.id);
        else this.#cancelled.delete(control.id);
        onCancellation(control.id, type === "put" ? kv.value : null);
        resumer.onNotice(control.id, kv, type === "put");
        break;
      case "notice":
        resumer.onNotice(control.id, kv, type === "put");
        if (type === "put") onNotice(control.id, kv.key === keys.interruption(control.id));
        break;
      case "blocked":
        if (type === "put") resolver.onBlocked(control.id, kv);
        else resolver.onUnblocked(control.id);
        break;
      case "ticket":
        limiter.onTicket(control.limitKey, kv, type === "put");
        break;
      case "delay":
        promoter.notify();
        break;
      case "override":
        overrides.onField(control.part, kv, type === "put");
        limiter.onLimits(control.part);
        break;
      case "key":
        if (control.kind === "n") limiter.onMarker(control.part, type === "put");
        else if (control.kind === "l") limiter.onSlot(control.part, kv, type === "put");
        else limiter.onWindow(control.part, kv, type === "put");
        break;
      default:
    }
    if (isLimit(control)) this.#handlers.onLimitEvent();
  };
}

function isLimit(signal: Signal | null): boolean {
  return signal?.type === "key" || signal?.type === "ticket" || signal?.type === "delay";
}
