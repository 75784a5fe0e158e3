/** A thread that ends its process if the worker is gone or memory is over the limit, even while a handler blocks. */
import { writeSync } from "node:fs";
import { Socket } from "node:net";
import { parentPort } from "node:worker_threads";
import { killTree } from "../process-tree.ts";
import { MIB, STARTED, WATCHDOG_FD } from "../protocol.ts";

const CHECK_EVERY_MS = 50;

export function watch(maxRssMb: number): void {
  const end = (): void => killTree(process.pid);
  new Socket({ fd: WATCHDOG_FD }).on("error", end).on("end", end).resume();
  setInterval(() => {
    const rssMb = Math.ceil(process.memoryUsage.rss() / MIB);
    if (rssMb <= maxRssMb) return;
    reportCause(`used ${rssMb} MiB of memory, and maxRssMb is ${maxRssMb}: use less memory, or raise the limit`);
    end();
  }, CHECK_EVERY_MS);
  parentPort?.postMessage("watching");
}

/** Tells the worker why this process is about to end. */
export function reportCause(cause: string): void {
  try {
    writeSync(WATCHDOG_FD, cause.replaceAll(STARTED, "\\0"));
  } catch {
    // The worker is gone.
  }
}
