import { isUtf8 } from "node:buffer";
import { once } from "node:events";
import { fstatSync, writeFileSync } from "node:fs";
import { styleText } from "node:util";
import { escapeControls } from "../shared/arguments/control-characters.ts";
import { hexEscaped } from "./format/plain.ts";
import { processStdin, type StdinControl } from "./stdin.ts";

/** A command's environment and standard streams. Tests substitute their own implementation. */
export interface Terminal {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: AsyncIterable<Uint8Array | string>;
  /** If absent, `stdin` is treated as an ordinary finite stream. */
  readonly stdinControl?: StdinControl;
  /** Writes results: unchanged to a pipe or file, with control characters escaped to a terminal. */
  out(text: string | Uint8Array, colour?: "green" | "cyan" | "yellow"): void;
  /** Resolves when standard output can accept more data. */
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
 * Returns a `Terminal` on the process's own streams. If the reader of standard output closes the pipe (`quorate get … |
 * head`), the process exits silently. If the reader of standard error does, the command continues and reports its
 * result through the exit code.
 */
export function processTerminal(): Terminal {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code === "EPIPE") process.exit();
    throw error;
  });
  process.stderr.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
  });
  // Output to a file is written directly, because `process.stdout` ignores short writes to a file, and would silently
  // truncate output that fills the disk.
  const isFile = fstatSync(process.stdout.fd).isFile();
  const isTTY = process.stdout.isTTY === true && process.env["NO_COLOR"] === undefined;
  const isErrTTY = process.stderr.isTTY === true && process.env["TERM"] !== "dumb";
  return {
    env: process.env,
    // Accessed lazily, because a child command may need exclusive use of standard input.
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
