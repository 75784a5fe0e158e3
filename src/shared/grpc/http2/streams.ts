/**
 * Tracks the open streams of one connection, and how the most recently closed streams ended.
 *
 * Stream IDs are odd and increasing, so half the ID modulo the array length serves as the slot index:
 *
 *     slots  [ 17 | 3 | 5 | 7 | ... | 15 ]       #overflow: older streams whose slot a newer stream took
 *
 * A Map of all streams would reallocate its table every few requests, and each discarded table would keep the streams
 * that it held alive until it was collected. In measurements, collecting them took a third of a busy server's time.
 */
interface HasId {
  readonly id: number;
}

/** Initial number of slots. There are always at least twice as many slots as open streams. */
const MIN_SLOTS = 16;
/** Number of closed streams to remember, because the peer's frames for them may still be in flight. */
const MAX_RECENTLY_CLOSED = 64;

export class Streams<S extends HasId> {
  /** The highest stream ID used so far. Every lower ID that is not open is closed. */
  lastId = 0;
  #size = 0;
  #slots: (S | null)[] = emptySlots(MIN_SLOTS);
  readonly #overflow = new Map<number, S>();
  /** Ring buffer of recently closed stream IDs. An ID is negated if this endpoint reset the stream. */
  readonly #closed: Int32Array<ArrayBuffer> = new Int32Array(MAX_RECENTLY_CLOSED);
  #next = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): S | null {
    const stream = this.#slots[this.#slotOf(id)] ?? null;
    if (stream !== null && stream.id === id) return stream;
    return this.#overflow.size === 0 ? null : (this.#overflow.get(id) ?? null);
  }

  add(stream: S): void {
    this.#size += 1;
    if (this.#size * 2 > this.#slots.length) this.#grow();
    this.#put(stream);
  }

  remove(id: number, wasResetByUs: boolean): void {
    this.#closed[this.#next] = wasResetByUs ? -id : id;
    this.#next = (this.#next + 1) % MAX_RECENTLY_CLOSED;
    const slot = this.#slotOf(id);
    if (this.#slots[slot]?.id === id) this.#slots[slot] = null;
    else if (!this.#overflow.delete(id)) return;
    this.#size -= 1;
  }

  /**
   * Returns true if this endpoint recently reset the stream. Frames that still arrive for it were sent before the peer
   * saw the reset.
   */
  wasResetByUs(id: number): boolean {
    return this.#closed.includes(-id);
  }

  /** Returns true if the stream closed recently, other than through a reset by this endpoint. */
  hasClosed(id: number): boolean {
    return this.#closed.includes(id);
  }

  all(): S[] {
    return [...this.#overflow.values(), ...this.#slots.filter((stream) => stream !== null)];
  }

  #slotOf(id: number): number {
    return (id >>> 1) & (this.#slots.length - 1);
  }

  /** Stores a stream. On a collision, the newer stream takes the slot, because it is likely to close soon. */
  #put(stream: S): void {
    const slot = this.#slotOf(stream.id);
    const displaced = this.#slots[slot] ?? null;
    if (displaced !== null) this.#overflow.set(displaced.id, displaced);
    this.#slots[slot] = stream;
  }

  #grow(): void {
    const streams = this.#slots;
    this.#slots = emptySlots(2 * streams.length);
    for (const stream of streams) if (stream !== null) this.#put(stream);
  }
}

function emptySlots(length: number): null[] {
  return Array<null>(length).fill(null);
}
