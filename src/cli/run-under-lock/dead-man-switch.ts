import { type ChildProcess, spawn } from "node:child_process";

/**
 * A watchdog that kills a process group unless this process re-arms it in time.
 *
 * If this process is killed or stopped, it cannot terminate the command itself. A separate shell therefore sleeps until
 * the deadline up to which the lock is guaranteed to be held, and then kills the group. Each time the deadline moves, a
 * new shell replaces the old one. The shell has its own process group, so it does not receive signals sent to the
 * command's group or to this process's group.
 */
export class DeadManSwitch implements Disposable {
  readonly #group: number;
  readonly #onError: (error: Error) => void;
  #sleeper: ChildProcess | null = null;

  /** @param onError called if the watchdog shell cannot be started */
  constructor(group: number, onError: (error: Error) => void) {
    this.#group = group;
    this.#onError = onError;
  }

  /** Schedules the group to be killed in `remainingMs`, replacing the previous deadline. */
  arm(remainingMs: number): void {
    const previous = this.#sleeper;
    const seconds = (Math.max(0, remainingMs) / 1000).toFixed(3);
    const script = `sleep "$1" && kill -s KILL -- "-$2"`;
    const sleeper = spawn("sh", ["-c", script, "quorate-guard", seconds, String(this.#group)], {
      detached: true,
      stdio: "ignore",
    });
    sleeper.unref();
    sleeper.once("error", this.#onError);
    this.#sleeper = sleeper;
    // Kill the previous watchdog only after starting the new one, so that the group is always covered.
    if (previous !== null) killWatchdog(previous);
  }

  [Symbol.dispose](): void {
    if (this.#sleeper !== null) killWatchdog(this.#sleeper);
    this.#sleeper = null;
  }
}

function killWatchdog({ pid }: ChildProcess): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, "SIGKILL");
  } catch {
    // The watchdog has already exited.
  }
}
