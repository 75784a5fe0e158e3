/** Runs a member of `quorate dev` as a child process, and redirects its output to a log file. */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, readSync, renameSync, statSync } from "node:fs";
import { fitDataLimits } from "../../server/member/memory-budget.ts";
import { heapOptions, MALLOC_DEFAULTS, memoryShare } from "../serve/heap.ts";
import { type MemberPlan, serveArgs } from "./layout.ts";
import { asReport, stopAll } from "./reports.ts";
import type { MemberEvents, MemberHandle } from "./supervisor.ts";

export interface LaunchSettings {
  readonly plans: readonly MemberPlan[];
  readonly engine: string;
  readonly phase2Quorum?: number | undefined;
  /** Path of the CLI's entry script, `bin/quorate`. */
  readonly script: string;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** A log larger than this is rotated when its member starts. One old log is kept. */
const LOG_LIMIT_BYTES = 16 * 1024 * 1024;

export function launchMember(plan: MemberPlan, settings: LaunchSettings, events: MemberEvents): MemberHandle {
  rotateLargeLog(plan.logFile);
  const log = openSync(plan.logFile, "a");
  const logStart = statSync(plan.logFile).size;
  const { plans } = settings;
  const { quotaBackendBytes, historyBudgetBytes } = fitDataLimits({}, memoryShare(plans.length));
  const args = [
    ...heapOptions(plans.length),
    settings.script,
    ...serveArgs(plan, plans, settings),
    `--quota-backend-bytes=${quotaBackendBytes}`,
    `--history-budget-bytes=${historyBudgetBytes}`,
  ];
  const child = spawn(process.execPath, args, {
    // Use a separate process group, so that Ctrl-C reaches only the supervisor, which then stops the members
    // gracefully.
    detached: true,
    stdio: ["ignore", log, log, "ipc"],
    env: { ...MALLOC_DEFAULTS, ...memberEnvironment(settings.env) },
  });
  closeSync(log);
  let hasEnded = false;
  const end = (code: number | null, signal: NodeJS.Signals | null, reason: string | null): void => {
    if (hasEnded) return;
    hasEnded = true;
    events.ended({ code, signal, reason });
  };
  child.on("message", (message) => {
    const report = asReport(message);
    if (report !== null && !hasEnded) events.report(report);
  });
  child.once("error", (error) => end(null, null, `cannot run ${process.execPath}: ${error.message}`));
  child.once("exit", (code, signal) => end(code, signal, lastErrorMessage(plan.logFile, logStart)));
  return {
    stop: () => requestStop(child),
    kill: () => void child.kill("SIGKILL"),
  };
}

/**
 * Requests a graceful shutdown over IPC, because a signal cannot tell the member that its peers are stopping too. Falls
 * back to SIGTERM if the channel is closed.
 */
function requestStop(child: ChildProcess): void {
  if (!child.connected) return void child.kill("SIGTERM");
  child.send(stopAll, (error) => {
    if (error !== null) child.kill("SIGTERM");
  });
}

/**
 * Removes the `QUORATE_*` and `ETCD_*` variables, which would otherwise apply the same `serve` settings to every
 * member.
 */
function memberEnvironment(env: Readonly<Record<string, string | undefined>>): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !/^(?:QUORATE|ETCD)_/.test(name)));
}

function rotateLargeLog(path: string): void {
  try {
    if (statSync(path).size > LOG_LIMIT_BYTES) renameSync(path, `${path}.old`);
  } catch {
    // The log may not exist yet. If it is not writable, opening it reports the error.
  }
}

/**
 * Returns the text of the last `quorate: …` error line after byte offset `from` in the log, or null if there is none.
 * Searches only the last 64 KiB.
 */
function lastErrorMessage(path: string, from: number): string | null {
  const tail = Buffer.alloc(64 * 1024);
  try {
    const size = statSync(path).size;
    const file = openSync(path, "r");
    try {
      const start = Math.max(from, size - tail.length);
      const length = readSync(file, tail, 0, Math.max(0, Math.min(tail.length, size - start)), start);
      const lines = tail.toString("utf8", 0, length).split("\n");
      return lines.findLast((line) => line.startsWith("quorate: "))?.slice("quorate: ".length) ?? null;
    } finally {
      closeSync(file);
    }
  } catch {
    return null;
  }
}
