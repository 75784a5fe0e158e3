/**
 * Applies the process settings of `quorate serve` that require re-executing the process. Runs before the server's
 * modules are loaded.
 */
import { raiseHeapLimit } from "./heap.ts";
import { collectWhenIdle } from "./idle-collector.ts";

export async function prepareServerProcess(): Promise<void> {
  raiseHeapLimit(process.env["NOTIFY_SOCKET"] ? (await import("./systemd.ts")).notifyLauncher() : []);
  collectWhenIdle();
}
