import { isUtf8 } from "node:buffer";
import { once } from "node:events";
import { styleText } from "node:util";
import { escapeControls } from "../shared/arguments/control-characters.ts";
import { hexEscaped } from "./format/plain.ts";
import { StandardStreams } from "./standard-streams.ts";
import { processStdin, type StdinControl } from "./stdin.ts";

/** A command's environment and standard streams. Tests substitute their own implementation. */
export interface Terminal {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: AsyncIterable<Uint8Array | string>;
  /** If absent, `stdin` is treated as an ordinary finite stream. */
  readonly stdinControl?: StdinControl;
  /** Writes results: unchanged to a pipe or file, with control characters escaped to a terminal. */
  out(text: string | Uint8Array, colour?: "green" | "cyan" | "yellow"): void;
  /** Resolves when standard output can accept more data, or at once if at most `allowedBytes` are buffered. */
  drained?(allowedBytes?: number): Promise<void>;
  /**
   * Resolves when the operating system has accepted the latest `out`, and rejects if the write failed. From the first
   * call on, a failed write no longer ends the process.
   */
  written?(): Promise<void>;
  /**
   * Declares that further output is only a log: if it is closed, full or blocked, the command continues and can exit.
   * @param report receives such problems; by default they are warnings
   */
  becomeService?(report?: (problem: string) => void): void;
  /** Writes notes and errors, always with control characters escaped. */
  err(text: string): void;
  /** Resolves when a service's notes so far are written or dropped. It stays pending while standard error is blocked. */
  errDrained?(): Promise<void>;
  /** Erases the current line of standard error, if that is a terminal. */
  clearErrLine?(): void;
  /** Whether `out` shows colours. False under `NO_COLOR`, even on a terminal. */
  readonly isTTY: boolean;
  /** Whether standard error is a terminal whose lines can be erased. */
  readonly isErrTTY?: boolean;
}

/** Returns a `Terminal` on the process's own streams. */
export function processTerminal(streams: StandardStreams = new StandardStreams()): Terminal {
  const isTTY = process.stdout.isTTY === true && process.env["NO_COLOR"] === undefined;
  const isErrTTY = process.stderr.isTTY === true && process.env["TERM"] !== "dumb";
  const terminal: Terminal = {
    env: process.env,
    // Accessed lazily, because a child command may need exclusive use of standard input.
    get stdin() {
      return process.stdin;
    },
    stdinControl: processStdin,
    out: (text, colour) => {
      if (isTTY && colour !== undefined)
        streams.write("stdout", styleText(colour, displayable(text), { validateStream: false }));
      else streams.write("stdout", process.stdout.isTTY === true ? displayable(text) : text);
    },
    drained: async (allowedBytes = 0) => {
      if (process.stdout.writableNeedDrain && process.stdout.writableLength > allowedBytes)
        await once(process.stdout, "drain");
    },
    written: () => streams.written(),
    becomeService: (report = (problem) => warn(terminal, problem)) => streams.becomeService(report),
    err: (text) => streams.write("stderr", displayable(text)),
    errDrained: () => streams.errDrained(),
    clearErrLine: () => {
      if (isErrTTY) streams.write("stderr", "\r\u001b[2K");
    },
    isTTY,
    isErrTTY,
  };
  return terminal;
}

/** Prints a warning about input that the command ignores or alters. The command continues. */
export function warn(terminal: Terminal, message: string): void {
  terminal.err(`quorate: warning: ${escapeControls(message)}\n`);
}

/** Escapes control characters other than line breaks and tabs, and bytes that are not UTF-8. */
function displayable(output: string | Uint8Array): string {
  if (typeof output === "string") return escapeControls(output, { multiline: true });
  const decodeRun = (run: string): string => {
    const bytes = Buffer.from(run, "latin1");
    return isUtf8(bytes) ? bytes.toString("utf8") : hexEscaped(run);
  };
  return displayable(
    Buffer.from(output)
      .toString("latin1")
      .replace(/[\x80-\xff]+/g, decodeRun),
  );
}
