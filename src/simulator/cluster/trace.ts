/**
 * Records the events of a run in order. Every event is hashed, and readable lines are kept on request. Comparing hashes
 * shows whether two runs of a seed were identical.
 */
export class Trace {
  /** The most recent events as text. Empty unless lines are kept. */
  readonly lines: string[] = [];
  readonly #keep: number;
  readonly #now: () => number;
  #low = 0x811c9dc5;
  #high = 0x01000193;
  #length = 0;

  /**
   * @param keep the number of most recent lines to keep (up to twice as many are held between trims), or 0 to compute
   * only the hash
   */
  constructor(now: () => number, keep: number) {
    this.#now = now;
    this.#keep = keep;
  }

  /** True if lines are kept. Otherwise callers can skip building expensive descriptions. */
  get readable(): boolean {
    return this.#keep > 0;
  }

  /** The number of events recorded so far. */
  get length(): number {
    return this.#length;
  }

  /** The 64-bit hash in hexadecimal. */
  get hash(): string {
    const hex = (word: number): string => (word >>> 0).toString(16).padStart(8, "0");
    return hex(this.#high) + hex(this.#low);
  }

  /** Records an event of `actor`, such as a member or a client. */
  note(actor: string, message: string): void {
    this.#length++;
    this.#absorbNumber(this.#now() * 1_000);
    for (let at = 0; at < actor.length; at++) this.#absorb(actor.charCodeAt(at));
    for (let at = 0; at < message.length; at++) this.#absorb(message.charCodeAt(at));
    if (this.#keep > 0) this.#addLine(actor, message);
  }

  /** Adds transferred bytes to the hash, without adding a line. */
  bytes(bytes: Uint8Array): void {
    this.#length++;
    this.#absorbNumber(this.#now() * 1_000);
    for (let at = 0; at < bytes.length; at++) this.#absorb(bytes[at] as number);
  }

  /**
   * Adds a readable line for an event that was hashed in another form. The line is not hashed, so the hash does not
   * depend on whether lines are kept.
   */
  annotate(actor: string, message: () => string): void {
    if (this.#keep > 0) this.#addLine(actor, message());
  }

  #addLine(actor: string, message: string): void {
    this.lines.push(`${this.#now().toFixed(3).padStart(11)}  ${actor.padEnd(8)} ${message}`);
    if (this.lines.length > 2 * this.#keep) this.lines.splice(0, this.lines.length - this.#keep);
  }

  #absorbNumber(value: number): void {
    const whole = Math.round(value);
    this.#absorb(whole >>> 0);
    this.#absorb(Math.floor(whole / 2 ** 32));
  }

  /** A variant of FNV-1a on two 32-bit words, with the low word mixed into the high word. */
  #absorb(word: number): void {
    this.#low = Math.imul(this.#low ^ word, 0x01000193);
    this.#high = Math.imul(this.#high ^ word ^ (this.#low >>> 16), 0x85ebca6b);
  }
}
