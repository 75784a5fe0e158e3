/** Starts a child process in a process group of its own. */
import { type ChildProcess, spawn } from "node:child_process";
import type { Socket } from "node:net";
import { serialize } from "node:v8";
import { evalArguments } from "../../shared/node/eval-command.ts";
import { HAS_GROUPS } from "../../shared/node/process-tree.ts";
import { isWatched } from "../../shared/node/watch-mode.ts";
import { CHILD_SCRIPT } from "./child-script.ts";
import type { Settings } from "./options.ts";
import { PIPES, type Setup } from "./protocol.ts";

const INSPECTOR_FLAG = /(?<=^|\s)--inspect(-brk|-wait)?(=\S*)?(?=\s|$)/g;

export interface Launched {
  readonly child: ChildProcess;
  /** By file descriptor. A process without free descriptors gets no pipes. */
  readonly pipes: readonly (Socket | null | undefined)[];
}

export function launch({ url, kind, execArgv, maxHeapMb, maxRssMb }: Settings): Launched {
  const setup = serialize({
    script: CHILD_SCRIPT,
    url,
    kind,
    execArgv,
    maxHeapMb,
    maxRssMb,
    isWatched: isWatched(),
  } satisfies Setup);
  const child = spawn(
    process.execPath,
    [...evalArguments(bootstrap(setup.length), execArgv, maxHeapMb), "quorate-isolated", url],
    {
      env: { ...process.env, NODE_OPTIONS: process.env["NODE_OPTIONS"]?.replace(INSPECTOR_FLAG, "") },
      stdio: ["ignore", "inherit", "inherit", "pipe", "pipe", "pipe", "pipe"],
      detached: HAS_GROUPS,
      windowsHide: true,
    },
  );
  const pipes = (child.stdio ?? []) as unknown as Launched["pipes"];
  // An error means that the child has ended, which its "close" event reports.
  for (const pipe of pipes) pipe?.on("error", () => undefined);
  if (child.pid !== undefined) pipes[PIPES.setup]?.write(setup);
  return { child, pipes };
}

/** The script comes through a pipe, because a command line is limited and appears in process lists. */
function bootstrap(bytes: number): string {
  const read = `for(let at=0;at<b.length;)at+=get("fs").readSync(${PIPES.setup},b,at,b.length-at)||process.exit(1)`;
  const run = 'eval((process.quorateSetup=get("v8").deserialize(b)).script)';
  return `((get,b)=>{${read};(()=>${run})()})(process.getBuiltinModule,Buffer.alloc(${bytes}))`;
}
