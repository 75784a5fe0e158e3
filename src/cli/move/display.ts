/** Shows the progress and the warnings of a move on standard error. */
import { ProgressLine, progressText } from "../format/progress-line.ts";
import { type Terminal, warn } from "../terminal.ts";

const LIVE_INTERVAL_MS = 250;
const LOG_INTERVAL_MS = 5_000;

export class Display implements Disposable {
  readonly #terminal: Terminal;
  readonly #line: ProgressLine;
  readonly #timer: NodeJS.Timeout;
  readonly #startedAt = performance.now();
  #activity = "";
  #counts = { done: 0, total: 0 };

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
    this.#line = new ProgressLine(terminal);
    this.#timer = setInterval(() => this.#show(), this.#line.isLive ? LIVE_INTERVAL_MS : LOG_INTERVAL_MS);
  }

  readonly warn = (message: string): void => {
    this.#line[Symbol.dispose]();
    warn(this.#terminal, message);
  };

  begin(activity: string): void {
    this.#activity = activity;
    this.#counts = { done: 0, total: 0 };
    this.#show();
  }

  /** Counts one pass over the keys. */
  async *counting<T>(keys: AsyncIterable<T> | Iterable<T>, total: number): AsyncGenerator<T, void, undefined> {
    this.#counts = { done: 0, total };
    for await (const key of keys) {
      yield key;
      this.#counts.done++;
    }
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    this.#line[Symbol.dispose]();
  }

  #show(): void {
    const bar = this.#counts.total === 0 ? "" : `  ${progressText(this.#counts)} keys`;
    this.#line.show(`${Math.round((performance.now() - this.#startedAt) / 1_000)} s: ${this.#activity}${bar}`);
  }
}
