/** Operations on the process's standard input that depend on what it is connected to. */
import { fstatSync, readFileSync } from "node:fs";
import { isatty } from "node:tty";
import { ExitWith, exitCodeOfSignal } from "./failure.ts";
import { type StdinSharing, stdinSharing } from "./stdin-sharing.ts";

export type StdinSource =
  | { readonly kind: "terminal" | "pipe" | "socket" | "device" }
  /** `offset` is the number of bytes that another process has already read, or 0 if the system does not report it. */
  | { readonly kind: "file"; readonly size: number; readonly offset: number };

export interface StdinControl {
  source(): StdinSource;
  /** Reports whether an ancestor process shares this standard input, and whether a shell is reading it. */
  sharing(): StdinSharing;
  /** Waits for data or end of input. If neither arrives in time, closes standard input and returns false. */
  becomesReadable(timeoutMs: number): Promise<boolean>;
  /** Yields the bytes typed on a terminal, without echo. `prompt` is called once echo is off. */
  readHidden(prompt: () => void): AsyncIterable<Uint8Array>;
}

export const processStdin: StdinControl = { source, sharing: stdinSharing, becomesReadable, readHidden };

function source(): StdinSource {
  if (isatty(0)) return { kind: "terminal" };
  const stats = fstatSync(0);
  if (stats.isFile()) return { kind: "file", size: stats.size, offset: fileOffset() };
  if (stats.isCharacterDevice()) return { kind: "device" };
  return { kind: stats.isSocket() ? "socket" : "pipe" };
}

function fileOffset(): number {
  try {
    return Number(/^pos:\s*(\d+)/.exec(readFileSync("/proc/self/fdinfo/0", "latin1"))?.[1] ?? 0);
  } catch {
    return 0;
  }
}

async function becomesReadable(timeoutMs: number): Promise<boolean> {
  const { promise, resolve, reject } = Promise.withResolvers<boolean>();
  process.stdin.once("readable", () => resolve(true)).once("error", reject);
  // If the process was paused past the deadline, poll for input once more before giving up.
  const timer = setTimeout(() => setImmediate(resolve, false), timeoutMs);
  const isReadable = await promise.finally(() => clearTimeout(timer));
  if (!isReadable) process.stdin.destroy();
  return isReadable;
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
