/**
 * The stored form of a task's log: a ring of pages at `steps/<id>/log/<slot>`, so a new page replaces the oldest. Like the
 * steps, the pages are archived when the task finishes, restored by a retry, and deleted with the task.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { encodeJson } from "./record.ts";
import type { StoredText } from "./stored-text.ts";

export const LOG_PREFIX = "log/";
export const LOG_PATHS: readonly ByteString[] = Array.from({ length: 16 }, (_, slot) => `${LOG_PREFIX}${slot}`);
const PAGE_BYTES = 8 << 10;
const MAX_MESSAGE_BYTES = 4 << 10;

/** A line that a handler has given to `log`. */
export interface TaskLogLine {
  /** Unix milliseconds by the worker's clock. */
  readonly at: number;
  readonly attempt: number;
  /** The name of the step whose function has logged it. */
  readonly step?: string | undefined;
  /** A message over 4 KiB is truncated, and ends with the number of characters dropped. */
  readonly message: string;
}

/** The latest lines of a task's log, up to 128 KiB. */
export interface TaskLog {
  /** Oldest first. */
  readonly lines: readonly TaskLogLine[];
  /** The number of earlier lines that were dropped. */
  readonly dropped: number;
}

interface Page {
  readonly slot: number;
  /** The number of lines before this page. */
  readonly offset: number;
  readonly lines: (TaskLogLine & { readonly message: StoredText })[];
}

type Lookup = (path: ByteString) => ByteString | undefined;

function pagesIn(get: Lookup): Page[] {
  return LOG_PATHS.flatMap((path) => get(path) ?? [])
    .map((stored) => decodeJson("a page of a task's log", stored) as Page)
    .sort((a, b) => a.offset - b.offset);
}

export function logIn(get: Lookup): TaskLog {
  const pages = pagesIn(get);
  return { lines: pages.flatMap(({ lines }) => lines), dropped: pages[0]?.offset ?? 0 };
}

/** Appends lines to a stored log, and collects the changed pages. */
export class LogPages {
  /** The attempt of the last line that earlier runs have stored. */
  readonly storedAttempt: number | undefined;
  readonly #changed = new Map<number, Page>();
  #page: Page;
  #bytes: number;

  constructor(get: Lookup) {
    this.#page = pagesIn(get).at(-1) ?? { slot: 0, offset: 0, lines: [] };
    this.#bytes = encodeJson(this.#page).length;
    this.storedAttempt = this.#page.lines.at(-1)?.attempt;
  }

  add(line: TaskLogLine, store: (message: string) => StoredText): void {
    const stored = { ...line, message: store(truncated(line.message)) };
    const bytes = encodeJson(stored).length + 1;
    if (this.#bytes + bytes > PAGE_BYTES) {
      const { slot, offset, lines } = this.#page;
      this.#page = { slot: (slot + 1) % LOG_PATHS.length, offset: offset + lines.length, lines: [] };
      this.#bytes = encodeJson(this.#page).length;
    }
    this.#bytes += bytes;
    this.#page.lines.push(stored);
    this.#changed.set(this.#page.slot, this.#page);
  }

  /** Returns the pages that have changed since the last call, by path. */
  take(): Map<ByteString, ByteString> {
    const writes = new Map(Array.from(this.#changed, ([slot, page]) => [`${LOG_PREFIX}${slot}`, encodeJson(page)]));
    this.#changed.clear();
    return writes;
  }
}

function truncated(message: string): string {
  let kept = message.slice(0, MAX_MESSAGE_BYTES);
  while (encodeJson(kept).length - 2 > MAX_MESSAGE_BYTES) kept = kept.slice(0, Math.floor(kept.length * 0.9));
  return kept === message ? message : `${kept} [${message.length - kept.length} characters dropped]`;
}
