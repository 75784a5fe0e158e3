/** A thread that ends its process if the worker is gone or memory is over the limit, even while a handler blocks. */

import { parentPort } from "node:worker_threads";
import { readPipe, writePipe, writePipeFromThread } from "../../../shared/node/inherited-pipes.ts";
import { killOwnTree } from "../../../shared/node/process-tree.ts";
import { MIB, PIPES, STARTED } from "../protocol.ts";

const CHECK_EVERY_MS = 50;
/** The time for an idle child to export its telemetry after the worker has gone. */
const FLUSH_MS = 1_000;

export interface Watched {
  readonly maxRssMb: number;
  /** Shared with the main thread. Its element is 1 between calls. */
  readonly idle: Int32Array;
}

export function watch({ maxRssMb, idle }: Watched): void {
  const onWorkerGone = (): void => {
    Atomics.wait(idle, 0, 1, FLUSH_MS);
    killOwnTree();
  };
  readPipe(PIPES.setup).on("error", onWorkerGone).on("end", onWorkerGone).resume();
  const timer = setInterval(() => {
    const rssMb = Math.ceil(process.memoryUsage.rss() / MIB);
    if (rssMb <= maxRssMb) return;
    clearInterval(timer);
    const cause = `used ${rssMb} MiB of memory, and maxRssMb is ${maxRssMb}: use less memory, or raise the limit`;
    writePipeFromThread(PIPES.status, cause, killOwnTree);
  }, CHECK_EVERY_MS);
  parentPort?.postMessage("watching");
}

/** Tells the worker why this process is about to end. */
export function reportCause(cause: string): void {
  try {
    writePipe(PIPES.status, Buffer.from(cause.replaceAll(STARTED, "\\0")));
  } catch {
    // The worker is gone.
  }
}
