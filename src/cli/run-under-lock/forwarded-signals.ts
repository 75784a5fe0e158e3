import type { HeldLock } from "../../client/coordination/interfaces.ts";
import type { ProcessGroup } from "./process-group.ts";

/** The signals that this process forwards to the command. */
const FORWARDED: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM", "SIGHUP"];

/**
 * Forwards signals to a process group until disposed. Create it before starting the group, so that no signal is missed.
 */
export class ForwardedSignals implements Disposable {
  /** Null until the command has been started. */
  group: ProcessGroup | null = null;
  readonly #handlers: readonly (readonly [NodeJS.Signals, () => void])[];

  constructor(hold: HeldLock) {
    this.#handlers = [
      ...FORWARDED.map((signal) => [signal, () => this.group?.signal(signal)] as const),
      // Ctrl-Z suspends the command too, because a suspended quorate could not terminate it if the lock were lost.
      ["SIGTSTP", () => suspendWithGroup(this.group, hold)] as const,
    ];
    for (const [signal, handler] of this.#handlers) process.on(signal, handler);
  }

  [Symbol.dispose](): void {
    for (const [signal, handler] of this.#handlers) process.off(signal, handler);
  }
}

/**
 * Suspends the group and this process. When this process is resumed, it resumes the group, or kills it if the lock was
 * lost in the meantime.
 */
function suspendWithGroup(group: ProcessGroup | null, hold: HeldLock): void {
  group?.signal("SIGSTOP");
  process.kill(process.pid, "SIGSTOP");
  group?.signal(hold.held ? "SIGCONT" : "SIGKILL");
}
