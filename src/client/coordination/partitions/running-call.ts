/** The callback of `Partitions.run` that is running for a key. It warns if it blocks the key, or if the key is overloaded. */
import type { Clock, Scheduled } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";

/** The default timeout of `call()`, after which a caller has left. */
const BLOCKED_MS = 30_000;

interface Subject {
  readonly name: string;
  readonly description: string;
  readonly partition: number;
  readonly key: ByteString;
}

export class RunningCall implements Disposable {
  readonly #clock: Clock;
  readonly #subject: Subject;
  readonly #startedAt: number;
  readonly #waitedMs: number;
  readonly #countWaiting: () => number;
  /** Set once a call has had to wait. A long callback that delays no other is not a fault. */
  #timer: Scheduled | null = null;

  /** @param madeAt when `run()` was called */
  constructor(clock: Clock, subject: Subject, madeAt: number, countWaiting: () => number) {
    this.#clock = clock;
    this.#subject = subject;
    this.#startedAt = clock.now();
    this.#waitedMs = this.#startedAt - madeAt;
    this.#countWaiting = countWaiting;
    if (this.waiting > 0) this.#warnIn(BLOCKED_MS);
  }

  get name(): string {
    return this.#subject.name;
  }

  get ageMs(): number {
    return this.#clock.now() - this.#startedAt;
  }

  /** The number of calls that wait for the key. */
  get waiting(): number {
    return this.#countWaiting();
  }

  /** Call it when a new call arrives for the key. A backlog that is only worked off, such as a batch, gives no warning. */
  noteWaiter(): void {
    if (this.#waitedMs >= BLOCKED_MS) this.#warn();
    else if (this.#timer === null) this.#warnIn(Math.max(0, BLOCKED_MS - this.ageMs));
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
  }

  #warnIn(delayMs: number): void {
    this.#timer = this.#clock.after(delayMs, () => this.#warn());
  }

  #warn(): void {
    const { description, partition, key } = this.#subject;
    const subject = `the key ${JSON.stringify(textOf(key))} in partition ${partition} of ${description}`;
    const message =
      `partitions.run: ${subject} is blocked. Its current callback waited ${Math.round(this.#waitedMs)} ms, and has run for ` +
      `${Math.round(this.ageMs)} ms (waiting calls: ${this.waiting}): check whether it hangs, and give run() a timeoutMs`;
    logOf(this.#clock).warnOnce(message, "QUORATE_PARTITION_KEY_BLOCKED", subject);
  }
}
