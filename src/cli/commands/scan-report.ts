import type { TaskScanProgress } from "../../core.ts";
import { onInterruption } from "../backup/interruption.ts";
import { ProgressLine } from "../format/progress-line.ts";
import type { Terminal } from "../terminal.ts";

const INTERVAL_MS = { terminal: 250, log: 5_000 };

/** Shows the progress of a scan of tasks on standard error, and how far it got if a signal ends the process. */
export class ScanReport implements Disposable {
  readonly #line: ProgressLine;
  readonly #timer: NodeJS.Timeout | undefined;
  readonly #interruption: Disposable;
  #progress: TaskScanProgress = { examined: 0, matched: 0 };

  /**
   * @param describe says what has happened to the matching tasks, such as "7 cancelled"
   * @param isLogged whether to report progress to a file or pipe too
   * @param remedy what to do after an interruption
   */
  constructor(
    terminal: Terminal,
    describe: (matched: number) => string,
    isLogged = true,
    remedy = "repeat the command to complete it",
  ) {
    const line = (this.#line = new ProgressLine(terminal));
    const text = (): string => `${this.#progress.examined} examined, ${describe(this.#progress.matched)}`;
    const intervalMs = INTERVAL_MS[line.isLive ? "terminal" : "log"];
    this.#timer = line.isLive || isLogged ? setInterval(() => line.show(text()), intervalMs).unref() : undefined;
    this.#interruption = onInterruption((signal) => {
      this.clear();
      terminal.err(`stopped by ${signal} after at least ${text()}; ${remedy}\n`);
    });
  }

  readonly onProgress = (progress: TaskScanProgress): void => {
    this.#progress = progress;
  };

  /** Call it before any other output. */
  clear(): void {
    this.#line[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    this.#interruption[Symbol.dispose]();
    this.clear();
  }
}
