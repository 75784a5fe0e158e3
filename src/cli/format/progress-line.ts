/**
 * Shows progress. On a terminal, one line is updated in place. Otherwise, each update is printed on a new line.
 *
 *     resize 17  ████████████░░░░░░░░ 60 %  3 of 5 pages
 */

import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { Terminal } from "../terminal.ts";
import { printable } from "./table.ts";

const BAR_CELLS = 20;

export class ProgressLine implements Disposable {
  readonly #terminal: Terminal;
  #current = "";

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** True if the line is updated in place, so that frequent updates do not flood the output. */
  get isLive(): boolean {
    return this.#terminal.isErrTTY === true;
  }

  /** Replaces the current progress text. Does nothing if the text is unchanged. */
  show(text: string): void {
    const line = printable(byteStringOfText(text));
    if (line === this.#current) return;
    this.#current = line;
    if (this.isLive) this.#terminal.clearErrLine?.();
    this.#terminal.err(this.isLive ? line : `${line}\n`);
  }

  /** Clears the progress line, so that later output starts on an empty line. */
  [Symbol.dispose](): void {
    if (this.isLive && this.#current !== "") this.#terminal.clearErrLine?.();
    this.#current = "";
  }
}

/**
 * Formats the progress value of a task handler. A fraction from 0 to 1, or `{ done, total }`, becomes a bar. A string
 * is returned unchanged, and any other value as JSON.
 */
export function progressText(value: unknown): string {
  const counts = parseCounts(value);
  const fraction = counts === null ? value : counts.done / counts.total;
  if (typeof fraction !== "number" || !(fraction >= 0 && fraction <= 1)) {
    return typeof value === "string" ? value : JSON.stringify(value);
  }
  const filledCells = Math.round(fraction * BAR_CELLS);
  const bar = `${"█".repeat(filledCells)}${"░".repeat(BAR_CELLS - filledCells)} ${String(Math.floor(fraction * 100)).padStart(3)} %`;
  if (counts === null) return bar;
  return [bar, `${counts.done} of ${counts.total}`, ...(counts.text === null ? [] : [counts.text])].join("  ");
}

interface Counts {
  readonly done: number;
  readonly total: number;
  /** A description of the current step, or null if there is none. */
  readonly text: string | null;
}

function parseCounts(value: unknown): Counts | null {
  if (typeof value !== "object" || value === null) return null;
  const { done, total, text } = value as Readonly<Record<string, unknown>>;
  if (typeof done !== "number" || typeof total !== "number" || !(done >= 0) || !(total > 0)) return null;
  return { done: Math.min(done, total), total, text: typeof text === "string" ? text : null };
}
