/**
 * Runs a command only for as long as a lock is held.
 *
 *     ──────────────────┬──── grace ────┬─ margin ─┬──▶ time
 *                    SIGTERM         SIGKILL    lease deadline
 *
 * After the deadline, the store may grant the lock to another client. Each renewal postpones all three times. SIGKILL
 * is sent by this process, and also by a watchdog shell in case this process is stopped or dead.
 *
 * If the lock is already lost (the lease was revoked or the key deleted), SIGKILL is sent immediately, without a grace
 * period. When the command exits on its own, the processes left in its group are terminated before the lock is
 * released.
 *
 * There is no guarantee for processes that leave the group (daemons, `setsid`), or if the whole machine is suspended.
 * The protected resource must check the fencing token to reject their late writes.
 */
import { ExitCode, oneLine } from "../failure.ts";
import { DeadManSwitch } from "./dead-man-switch.ts";
import { Deadline } from "./deadline.ts";
import { ForwardedSignals } from "./forwarded-signals.ts";
import { KILL_MARGIN_FRACTION } from "./hold-options.ts";
import type { Ownership } from "./ownership.ts";
import { ProcessGroup } from "./process-group.ts";

export interface RunOptions {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
  /**
   * Aborted, with a human-readable reason, when the holder is asked to release the lock. The command then gets SIGTERM.
   */
  readonly releaseRequested?: AbortSignal;
  /** Prints a message for the user. `line` has no trailing newline. */
  readonly note: (line: string) => void;
  /** Resolves when the notes so far are written. It stays pending while their stream is blocked. */
  readonly notesWritten: () => Promise<void>;
}

/** SIGTERM waits for the note that explains it for at most this fraction of the grace period, and at most this long. */
const NOTE_WAIT_FRACTION = 0.1;
const MAX_NOTE_WAIT_MS = 1_000;

/**
 * Resolves when every process in the command's group has exited.
 * @returns the command's exit code, or `ExitCode.lost` if ownership was lost, the lease was about to expire, or a
 * release was requested
 */
export async function runWhileHeld(
  { hold, lease, clock }: Ownership,
  command: readonly [string, ...string[]],
  { env, graceMs, releaseRequested, note, notesWritten }: RunOptions,
): Promise<number> {
  hold.assertHeld();
  using forwarded = new ForwardedSignals(hold);
  const group = new ProcessGroup(command, env);
  forwarded.group = group;
  await group.started;
  const killTimers: NodeJS.Timeout[] = [];
  const finished = new AbortController();
  let isLost = false;
  /**
   * Sends `signal` to the command's group and marks ownership as lost. After SIGTERM, SIGKILL follows when the grace
   * period ends.
   */
  const terminate = (why: string, signal: "SIGTERM" | "SIGKILL"): void => {
    if (finished.signal.aborted) return;
    if (!isLost) note(`quorate: ${why}: terminating the command`);
    isLost = true;
    if (signal === "SIGKILL") return group.signal(signal);
    // Notes are written in the background, to a stream that the command shares. Without this wait, the command's
    // reaction could precede its explanation. SIGKILL protects the lock, so it never waits.
    const noteTimeout = new Promise((resolve) => {
      killTimers.push(setTimeout(resolve, Math.min(NOTE_WAIT_FRACTION * graceMs, MAX_NOTE_WAIT_MS)));
    });
    void Promise.race([notesWritten(), noteTimeout]).then(() => {
      if (!finished.signal.aborted) group.signal(signal);
    });
    killTimers.push(setTimeout(() => group.signal("SIGKILL"), graceMs));
  };
  using guard = new DeadManSwitch(group.id, (error) =>
    note(
      `quorate: cannot start the watchdog, so the command may outlive its lease if quorate is killed: ${oneLine(error)}`,
    ),
  );
  const marginMs = KILL_MARGIN_FRACTION * lease.ttlMs;
  using _deadline = new Deadline({ lease, clock }, graceMs + marginMs, {
    onChange: (remainingMs) => guard.arm(remainingMs - marginMs),
    onExpiring: () =>
      terminate(`could not renew the lease of ${hold.what} (${lease.lastError?.message ?? "no response"})`, "SIGTERM"),
  });
  const onAbort = (signal: AbortSignal, callback: (reason: string) => void): void => {
    if (signal.aborted) callback(oneLine(signal.reason));
    else signal.addEventListener("abort", () => callback(oneLine(signal.reason)), { once: true });
  };
  onAbort(hold.signal, (reason) => terminate(reason, "SIGKILL"));
  if (releaseRequested !== undefined) onAbort(releaseRequested, (reason) => terminate(reason, "SIGTERM"));
  try {
    const code = await group.ended;
    await terminateRemaining(group, graceMs, note);
    if (!hold.held) isLost = true;
    return isLost ? ExitCode.lost : code;
  } finally {
    finished.abort();
    for (const timer of killTimers) clearTimeout(timer);
  }
}

/** How long to wait for processes to exit after SIGKILL before printing a warning. */
const KILL_WARNING_MS = 5_000;

/** Terminates the processes that remain in the group after the command has exited. */
async function terminateRemaining(group: ProcessGroup, graceMs: number, note: (line: string) => void): Promise<void> {
  if (group.hasExited) return;
  group.signal("SIGTERM");
  if (await group.waitForExit(graceMs)) return;
  group.signal("SIGKILL");
  if (await group.waitForExit(KILL_WARNING_MS)) return;
  note(`quorate: process group ${group.id} is still running after SIGKILL: waiting for it to exit`);
  await group.waitForExit(Number.POSITIVE_INFINITY);
}
