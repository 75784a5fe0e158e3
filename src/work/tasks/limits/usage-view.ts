/**
 * A worker's copy of its type's slots and rate windows, kept current by the watch of the control keys. It may be stale,
 * so a write that relies on it compares it with the store. Does no I/O.
 */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { KeyLimits } from "../store/options/options.ts";
import { countOf, isReservedIn } from "./rate-window.ts";

/** The most slots that a check reads. Without a concurrency limit, it is also the most that a key can have. */
export const MAX_SLOTS_READ = 256;
/** Further slots and windows are left out, so their keys appear to have capacity, and are read. */
const MAX_ENTRIES = 20_000;

interface Slot {
  readonly kv: KeyValue;
  /** Undefined if the slot does not locate its task, which has therefore started. */
  readonly priority: number | undefined;
}

export function maxSlots({ concurrency, rate }: KeyLimits): number {
  return concurrency ?? (rate === undefined ? Number.POSITIVE_INFINITY : MAX_SLOTS_READ);
}

export class UsageView {
  readonly #slots = new Map<ByteString, Map<ByteString, Slot>>();
  readonly #windows = new Map<ByteString, KeyValue>();
  #slotCount = 0;
  #omitsSlots = false;

  setSlot(limitKey: ByteString, kv: KeyValue, priority: number | undefined): void {
    this.deleteSlot(limitKey, kv.key);
    if (this.#slotCount === MAX_ENTRIES) {
      this.#omitsSlots = true;
      return;
    }
    const slots = this.#slots.get(limitKey) ?? new Map<ByteString, Slot>();
    this.#slots.set(limitKey, slots.set(kv.key, { kv, priority }));
    this.#slotCount += 1;
  }

  deleteSlot(limitKey: ByteString, key: ByteString): void {
    const slots = this.#slots.get(limitKey);
    if (slots?.delete(key) === true) this.#slotCount -= 1;
    if (slots?.size === 0) this.#slots.delete(limitKey);
  }

  setWindow(limitKey: ByteString, kv: KeyValue | undefined): void {
    this.#windows.delete(limitKey);
    if (kv !== undefined && this.#windows.size < MAX_ENTRIES) this.#windows.set(limitKey, kv);
  }

  clear(): void {
    this.#slots.clear();
    this.#windows.clear();
    this.#slotCount = 0;
    this.#omitsSlots = false;
  }

  slot(limitKey: ByteString, key: ByteString): KeyValue | undefined {
    return this.#slots.get(limitKey)?.get(key)?.kv;
  }

  window(limitKey: ByteString): KeyValue | undefined {
    return this.#windows.get(limitKey);
  }

  /** Returns at least the number of tasks that the key may admit, as of the latest event. */
  free(limitKey: ByteString, limits: KeyLimits): number {
    const slots = this.#slots.get(limitKey);
    const freeSlots = Math.max(0, maxSlots(limits) - (slots?.size ?? 0));
    if (limits.rate === undefined) return freeSlots;
    const window = { kv: this.#windows.get(limitKey) };
    let used = countOf(window);
    if (slots !== undefined && slots.size <= MAX_SLOTS_READ) {
      for (const slot of slots.values()) if (slot.priority !== undefined && !isReservedIn(window, slot.kv)) used += 1;
    }
    return Math.min(freeSlots, Math.max(0, limits.rate.limit - used));
  }

  /** Whether the key may have admitted a task that is less urgent than `priority`. */
  mayPreempt(limitKey: ByteString, priority: number): boolean {
    for (const slot of this.#slots.get(limitKey)?.values() ?? []) if ((slot.priority ?? 0) > priority) return true;
    return this.#omitsSlots;
  }
}
