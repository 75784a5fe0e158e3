/** Implements `step.pipe` with `step.append`, for a worker, an isolated step and `mockStep`. */

import type { Clock, Scheduled } from "../../../../environment.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { describe } from "../../../../shared/arguments/describe.ts";
import type { RunningStep } from "../workflow-context.ts";
import { type Source, sourceOf } from "./pipe-source.ts";

/** The least time between two entries, unless the second is full or the last. */
const JOIN_MS = 100;
/** In UTF-16 code units. JSON needs up to 6 bytes for one, encryption adds a third, and an entry has at most 256 KiB. */
const MAX_ENTRY_LENGTH = 16_384;

export async function pipe(
  { append, signal }: Pick<RunningStep, "append" | "signal">,
  clock: Clock,
  name: string,
  parts: AsyncIterable<string>,
): Promise<string> {
  if (typeof parts?.[Symbol.asyncIterator] !== "function")
    throw invalidArgument(`step.pipe: parts is ${describe(parts)}; give an async iterable of strings`);
  const source = sourceOf(parts);
  const stopped = Promise.withResolvers<never>();
  const writer = new JoiningWriter(async (entry) => await append(name, entry), clock, stopped.reject);
  // A source may hang after an abort, or end without an error although its text is incomplete.
  const onAbort = (): void => writer.fail(signal.reason);
  signal.addEventListener("abort", onAbort);
  try {
    signal.throwIfAborted();
    return await Promise.race([stopped.promise, copy(source, writer)]);
  } finally {
    signal.removeEventListener("abort", onAbort);
    // This can hang, as in a generator that stalls, and the step already has its outcome.
    source.cancel(signal.reason).catch(() => undefined);
  }
}

async function copy(source: Source, writer: JoiningWriter): Promise<string> {
  let text = "";
  try {
    while (!writer.hasFailed) {
      const { done, value: part } = await source.next();
      if (done === true) break;
      if (typeof part !== "string") {
        const remedy = "decode bytes with a TextDecoderStream, or use step.append for other values";
        throw invalidArgument(`step.pipe: a part is ${describe(part)}, not a string; ${remedy}`);
      }
      text += part;
      await writer.write(part);
    }
  } finally {
    await writer.end();
  }
  return text;
}

/** Has one append in flight, so a slow store gets fewer and larger entries. */
class JoiningWriter {
  hasFailed = false;
  readonly #append: (entry: string) => Promise<void>;
  readonly #clock: Clock;
  readonly #onFailure: (error: unknown) => void;
  #pending = "";
  #hasEnded = false;
  #writing: Promise<void> | null = null;
  /** Set until `JOIN_MS` after the latest append began. */
  #timer: Scheduled | null = null;

  constructor(append: (entry: string) => Promise<void>, clock: Clock, onFailure: (error: unknown) => void) {
    this.#append = append;
    this.#clock = clock;
    this.#onFailure = onFailure;
  }

  /** Waits while a full entry is pending, which gives the source backpressure. */
  async write(part: string): Promise<void> {
    this.#pending += part;
    this.#appendIfDue();
    while (this.#writing !== null && this.#pending.length >= MAX_ENTRY_LENGTH) await this.#writing;
  }

  async end(): Promise<void> {
    this.#hasEnded = true;
    this.#appendIfDue();
    while (this.#writing !== null) await this.#writing;
    this.#timer?.cancel();
  }

  fail(error: unknown): void {
    this.hasFailed = true;
    this.#timer?.cancel();
    this.#onFailure(error);
  }

  #appendIfDue(): void {
    const isDue = this.#timer === null || this.#hasEnded || this.#pending.length >= MAX_ENTRY_LENGTH;
    if (!isDue || this.hasFailed || this.#writing !== null) return;
    let entry = this.#pending.slice(0, MAX_ENTRY_LENGTH);
    // The second half of a surrogate pair may be in a part that has not arrived.
    const isLast = this.#hasEnded && entry.length === this.#pending.length;
    if (!isLast && /[\ud800-\udbff]/.test(entry.slice(-1))) entry = entry.slice(0, -1);
    if (entry === "") return;
    this.#pending = this.#pending.slice(entry.length);
    this.#timer?.cancel();
    this.#timer = this.#clock.after(JOIN_MS, () => {
      this.#timer = null;
      this.#appendIfDue();
    });
    this.#writing = this.#append(entry)
      .catch((error: unknown) => this.fail(error))
      .then(() => {
        this.#writing = null;
        this.#appendIfDue();
      });
  }
}
