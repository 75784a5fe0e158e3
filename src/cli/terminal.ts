import { isUtf8 } from "node:buffer";
import { once } from "node:events";
import { fstatSync, writeFileSync } from "node:fs";
import { styleText } from "node:util";
import { escapeControls } from "../shared/node/control-characters.ts";
import { hexEscaped } from "./format/plain.ts";
import { processStdin, type StdinControl } from "./stdin.ts";

/** Where a command reads from and writes to; tests put their own in place of the process's. */
export interface Terminal {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: AsyncIterable<Uint8Array | string>;
  /** Absent: `stdin` is a plain stream that ends. */
  readonly stdinControl?: StdinControl;
  /** Writes results: unchanged to a pipe or file, with control characters escaped to a terminal. */
  out(text: string | Uint8Array, colour?: "green" | "cyan" | "yellow"): void;
  /** Resolves when standard output can take more. */
  drained?(): Promise<void>;
  /** Writes notes and errors, always with control characters escaped. */
  err(text: string): void;
  /** Erases the current line of standard error, if that is a terminal. */
  clearErrLine?(): void;
  /** Whether `out` shows colours. False under `NO_COLOR`, even on a terminal. */
  readonly isTTY: boolean;
  /** Whether standard error is a terminal whose lines can be erased. */
  readonly isErrTTY?: boolean;
}

/**
 * The process's own streams. A reader of standard output that went away (`quorate get … | head`) ends the process
 * quietly. Without a reader of standard error the command continues, and its exit code tells the result.
 */
export function processTerminal(): Terminal {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code === "EPIPE") process.exit();
    throw error;
  });
  process.stderr.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
  });
  // For a file, `process.stdout` ignores a short write, which is how a disk that fills up reports the last one.
  const isFile = fstatSync(process.stdout.fd).isFile();
  const isTTY = process.stdout.isTTY === true && process.env["NO_COLOR"] === undefined;
  const isErrTTY = process.stderr.isTTY === true && process.env["TERM"] !== "dumb";
  return {
    env: process.env,
    // Not touched before it is read: a command that this one runs may have it for itself.
    get stdin() {
      return process.stdin;
    },
    stdinControl: processStdin,
    out: (text, colour) => {
      if (isFile) writeFileSync(process.stdout.fd, text);
      else if (isTTY && colour !== undefined)
        process.stdout.write(styleText(colour, displayable(text), { validateStream: false }));
      else process.stdout.write(process.stdout.isTTY === true ? displayable(text) : text);
    },
    drained: async () => {
      if (process.stdout.writableNeedDrain) await once(process.stdout, "drain");
    },
    err: (text) => void process.stderr.write(displayable(text)),
    clearErrLine: () => {
      if (isErrTTY) process.stderr.write("\r\u001b[2K");
    },
    isTTY,
    isErrTTY,
  };
}

/** Reports input that the command does not use as given. The command continues. */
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
