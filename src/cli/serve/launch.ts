/**
 * Applies the process settings of `quorate serve` that require re-executing the process. Runs before the server's
 * modules are loaded.
 */
import { runtime } from "../../shared/node/runtime.ts";
import { raiseHeapLimit } from "./heap.ts";
import { collectWhenIdle } from "./idle-collector.ts";

export async function prepareServerProcess(): Promise<void> {
  // Bun has no V8. Deno would lose its own flags in a new process, and cannot change V8's after the start.
  if (runtime() !== "Node") return;
  // The same default as in bin/quorate, for command lines that imply `serve`.
  process.env["UV_THREADPOOL_SIZE"] ??= "8";
  raiseHeapLimit(process.env["NOTIFY_SOCKET"] ? (await import("./systemd.ts")).notifyLauncher() : []);
  collectWhenIdle();
}
