/** Buffers a request body, and finds where each of its JSON objects ends. Validation is left to `JSON.parse`. */

const [QUOTE, BACKSLASH, OPEN, CLOSE] = [0x22, 0x5c, 0x7b, 0x7d];
const EMPTY = Buffer.alloc(0);

export class JsonSplitter {
  #buffer = EMPTY;
  #start = 0;
  #end = 0;
  /** Bytes after `#start` that `next` has examined. */
  #scanned = 0;
  #depth = 0;
  #isInString = false;

  /** The number of buffered bytes. */
  get length(): number {
    return this.#end - this.#start;
  }

  /**
   * Appends a copy of the chunk, so that a body that arrives in tiny chunks does not retain each chunk's underlying
   * buffer.
   */
  append(chunk: Uint8Array): void {
    if (this.#end + chunk.length > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(2 * this.length + chunk.length);
      this.#end = this.#buffer.copy(larger, 0, this.#start, this.#end);
      this.#start = 0;
      this.#buffer = larger;
    }
    this.#buffer.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** Removes and returns the next object, or null if it is incomplete. */
  next(): string | null {
    while (this.#scanned < this.length) {
      const byte = this.#buffer[this.#start + this.#scanned++];
      if (byte === QUOTE) this.#isInString = !this.#isInString;
      else if (this.#isInString) this.#scanned += byte === BACKSLASH ? 1 : 0;
      else if (byte === OPEN) this.#depth += 1;
      else if (byte === CLOSE && --this.#depth <= 0) return this.#take(this.#scanned);
    }
    return null;
  }

  /** Removes and returns all buffered text. */
  rest(): string {
    return this.#take(this.length);
  }

  #take(length: number): string {
    const text = this.#buffer.toString("utf8", this.#start, this.#start + length);
    this.#start += length;
    this.#scanned = this.#depth = 0;
    if (this.length === 0) {
      this.#buffer = EMPTY;
      this.#start = this.#end = 0;
    }
    return text;
  }
}
