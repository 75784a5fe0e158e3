/** The pipes of a child process that follow standard error, on each runtime. */
import type { ChildProcess } from "node:child_process";
import { writeSync } from "node:fs";
import { connect, type NetConnectOpts, Socket } from "node:net";
import { setTimeout } from "node:timers";
import { runtime } from "./runtime.ts";

const DRAIN_MS = 500;

export function readPipe(fd: number): Socket {
  // Bun's constructor accepts a descriptor, but never reads it.
  return runtime() === "Bun" ? connect({ fd } as NetConnectOpts) : new Socket({ fd, writable: false });
}

/**
 * Blocks while the pipe is full.
 * @throws if the other end is closed
 */
export function writePipe(fd: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
}

/** Writes a worker thread's only message to a pipe. Calls `onDone` even if the other end is closed. */
export function writePipeFromThread(fd: number, text: string, onDone: () => void): void {
  try {
    // On Deno, `node:fs` knows the descriptor only in the main thread.
    if (runtime() === "Deno") return void new Socket({ fd, readable: false }).on("error", onDone).write(text, onDone);
    writePipe(fd, Buffer.from(text));
  } catch {
    // The reader is gone.
  }
  onDone();
}

/** In the parent: calls `onEnd` when the child has ended and the pipes `outputs` have delivered all that it wrote. */
export function afterLastOutput(child: ChildProcess, outputs: readonly number[], onEnd: () => void): void {
  if (runtime() === "Node" || child.pid === undefined) return void child.once("close", onEnd);
  // Bun's "close" does not wait for these pipes.
  let open = outputs.length + 1;
  const closePipes = (): void => {
    for (const pipe of child.stdio) pipe?.destroy();
  };
  const onClosed = (): void => {
    if (--open > 0) return;
    closePipes();
    onEnd();
  };
  for (const fd of outputs) child.stdio[fd]?.once("close", onClosed);
  child.once("exit", () => {
    onClosed();
    // Deno leaks the pipes to the child's subprocesses, which may keep them open. There are two timers, so that the pipes
    // are read in between even if the event loop was blocked.
    setTimeout(() => setTimeout(closePipes, DRAIN_MS).unref(), DRAIN_MS).unref();
  });
}
