import { type ChildProcess, spawn } from "node:child_process";

/**
 * Ends a process group when this process does not say in time that it lives.
 *
 * A process that is killed or stopped can end nobody. So a shell sleeps until the moment up to which the lock is held for
 * certain, and kills the group then; each time that moment moves, another takes its place. It lives outside of the group
 * and of this process' group, so that what is sent to them does not reach it.
 */
export class DeadManSwitch implements Disposable {
  readonly #group: number;
  readonly #onError: (error: Error) => void;
  #sleeper: ChildProcess | null = null;

  /** @param failed told when there is no shell to watch over the group */
  constructor(group: number, onError: (error: Error) => void) {
    this.#group = group;
    this.#onError = onError;
  }

  /** The group has this long to live from now on, ms. */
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
    // Not before there is another one.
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
    // It has done its work.
  }
}
