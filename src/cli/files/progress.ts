/** Shows the progress of a transfer, but only if standard error is a terminal. */
import { ProgressLine, progressText } from "../format/progress-line.ts";
import type { Terminal } from "../terminal.ts";

const REDRAW_MS = 100;
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export class Progress implements Disposable {
  readonly #line: ProgressLine;
  readonly #startedAt = performance.now();
  #drawnAt = -Infinity;

  constructor(terminal: Terminal) {
    this.#line = new ProgressLine(terminal);
  }

  /** Shows the bytes transferred and the rate, with a bar if the total is known. Redraws are throttled. */
  show(bytes: number, total?: number): void {
    const now = performance.now();
    if (!this.#line.isLive || (now - this.#drawnAt < REDRAW_MS && bytes !== total)) return;
    this.#drawnAt = now;
    const amount = total ? `${progressText(bytes / total)}  ${sizeText(bytes)} of ${sizeText(total)}` : sizeText(bytes);
    this.#line.show(`${amount}  ${sizeText((1000 * bytes) / Math.max(1, now - this.#startedAt))}/s`);
  }

  [Symbol.dispose](): void {
    this.#line[Symbol.dispose]();
  }
}

export function sizeText(bytes: number): string {
  const power = UNITS.findLastIndex((_, index) => index === 0 || bytes >= 1024 ** index);
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${UNITS[power]}`;
}
