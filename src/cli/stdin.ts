/** Operations on the process's standard input that depend on what it is connected to. */
import { fstatSync } from "node:fs";
import { isatty } from "node:tty";
import { ExitWith, exitCodeOfSignal } from "./failure.ts";

export type StdinSource =
  { readonly kind: "terminal" | "pipe" | "socket" | "device" } | { readonly kind: "file"; readonly size: number };

export interface StdinControl {
  source(): StdinSource;
  /** Yields the bytes typed on a terminal, without echo. `prompt` is called once echo is off. */
  readHidden(prompt: () => void): AsyncIterable<Uint8Array>;
}

export const processStdin: StdinControl = { source, readHidden };

function source(): StdinSource {
  if (isatty(0)) return { kind: "terminal" };
  const stats = fstatSync(0);
  if (stats.isFile()) return { kind: "file", size: stats.size };
  if (stats.isCharacterDevice()) return { kind: "device" };
  return { kind: stats.isSocket() ? "socket" : "pipe" };
}

const CTRL_C = 0x03;

async function* readHidden(prompt: () => void): AsyncGenerator<Uint8Array, void, undefined> {
  process.stdin.setRawMode(true);
  try {
    prompt();
    for await (const chunk of process.stdin.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>) {
      // In raw mode the terminal does not turn Ctrl-C into SIGINT, so handle that key here.
      if (chunk.includes(CTRL_C)) throw new ExitWith(exitCodeOfSignal("SIGINT"));
      yield chunk;
    }
  } finally {
    process.stdin.setRawMode(false).destroy();
  }
}
