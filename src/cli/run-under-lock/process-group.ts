import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { ExitCode, ExitWith, exitCodeOfSignal, oneLine } from "../failure.ts";

/** The interval for polling whether a group has exited. The OS sends no notification for this. */
const POLL_INTERVAL_MS = 20;

/**
 * A command and its descendants, which can be signalled together. Descendants that create their own process group are
 * not included.
 *
 * The group inherits this process's standard streams, even if they are a terminal, but runs in a new session. Signals
 * from the terminal therefore reach only this process, which forwards them explicitly.
 */
export class ProcessGroup {
  /** The process group ID, which is also the PID of the group leader. 0 if the command could not be started. */
  readonly id: number;
  /** Rejects with `ExitWith`: 127 if there is no such command, 126 if it cannot be run. */
  readonly started: Promise<void>;
  /** Resolves with the group leader's exit code. As in a shell, the code is 128 + N if signal N killed it. */
  readonly ended: Promise<number>;
  #isLeaderRunning = true;

  /** Starts the command immediately. */
  constructor(command: readonly [string, ...string[]], env: Readonly<Record<string, string | undefined>>) {
    const [file, ...args] = command;
    const child = spawn(file, args, { detached: true, stdio: "inherit", env });
    this.id = child.pid ?? 0;
    this.started = new Promise((resolve, reject) => {
      child.once("spawn", resolve);
      child.once("error", (error) => reject(spawnError(file, error)));
    });
    this.ended = new Promise((resolve) => {
      child.once("exit", (code, signal) => {
        this.#isLeaderRunning = false;
        resolve(code ?? exitCodeOfSignal(signal ?? "SIGKILL"));
      });
    });
  }

  /** Sends a signal to every process in the group. Does nothing if the group has exited. */
  signal(signal: NodeJS.Signals): void {
    // A group ID of 0 would signal this process's own group.
    if (this.id === 0) return;
    try {
      process.kill(-this.id, signal);
    } catch {
      // The group has exited or belongs to another user. In the latter case, `waitForExit` keeps waiting for it.
    }
  }

  /** True if no process in the group is running. */
  get hasExited(): boolean {
    if (this.#isLeaderRunning) return false;
    try {
      process.kill(-this.id, 0);
    } catch (error) {
      // On systems other than Linux, signalling a group that contains only zombies fails with EPERM.
      const { code } = error as NodeJS.ErrnoException;
      return code !== "EPERM" || process.platform !== "linux";
    }
    return process.platform === "linux" && !hasLiveProcess(this.id);
  }

  /** Resolves to true when every process in the group has exited, or to false after `timeoutMs`. */
  async waitForExit(timeoutMs: number): Promise<boolean> {
    const startedAt = performance.now();
    while (!this.hasExited) {
      const remainingMs = timeoutMs - (performance.now() - startedAt);
      if (remainingMs <= 0) return false;
      await delay(Math.min(POLL_INTERVAL_MS, remainingMs));
    }
    return true;
  }
}

function spawnError(file: string, error: Error & { readonly code?: string }): ExitWith {
  return error.code === "ENOENT"
    ? new ExitWith(ExitCode.notFound, `quorate: ${file}: command not found`)
    : new ExitWith(ExitCode.cannotRun, `quorate: ${file} cannot be run: ${oneLine(error)}`);
}

/**
 * Returns true if the group has a live process. Zombies (exited but not yet reaped) do not count, because they cannot
 * run.
 */
function hasLiveProcess(group: number): boolean {
  for (const entry of readdirSync("/proc")) {
    if (!/^\d+$/.test(entry)) continue;
    try {
      // The state, parent PID and group ID follow the command name, which may contain spaces.
      const [state = "", , groupId] = (readFileSync(`/proc/${entry}/stat`, "utf8").split(") ").at(-1) ?? "").split(" ");
      if (Number(groupId) === group && !/^[ZXx]$/.test(state)) return true;
    } catch {
      // The process exited during the scan.
    }
  }
  return false;
}
