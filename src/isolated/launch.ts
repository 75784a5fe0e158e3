/** Starts a child process in a process group of its own. */
import { type ChildProcess, spawn } from "node:child_process";
import { CHILD_SCRIPT } from "./child-script.ts";
import type { Settings } from "./options.ts";
import { HAS_GROUPS } from "./process-tree.ts";
import type { Setup } from "./protocol.ts";

/** The script comes in a message, because a command line is limited and appears in process lists. */
const BOOTSTRAP = 'process.once("message",s=>eval((process.quorateSetup=s).script))';
const INSPECTOR_FLAG = /(?<=^|\s)--inspect(-brk|-wait)?(=\S*)?(?=\s|$)/g;

export function launch({ url, kind, execArgv, maxHeapMb, maxRssMb }: Settings): ChildProcess {
  const heap = maxHeapMb === undefined ? [] : [`--max-old-space-size=${maxHeapMb}`];
  const child = spawn(process.execPath, [...execArgv, ...heap, "-e", BOOTSTRAP, "quorate-isolated", url], {
    env: { ...process.env, NODE_OPTIONS: process.env["NODE_OPTIONS"]?.replace(INSPECTOR_FLAG, "") },
    stdio: ["ignore", "inherit", "inherit", "ipc", "pipe"],
    serialization: "advanced",
    detached: HAS_GROUPS,
    windowsHide: true,
  });
  const setup: Setup = { script: CHILD_SCRIPT, url, kind, execArgv, maxHeapMb, maxRssMb };
  if (child.pid !== undefined) child.send(setup, () => undefined);
  return child;
}
