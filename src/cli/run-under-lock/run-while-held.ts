/**
 * Runs a command for as long as something is held, and not longer.
 *
 *     ──────────────────────────────┬──── grace ────┬─ reserve ─┬─ held until here; the store may let others in
 *                                   ▼               ▼
 *     renewed: all of it moves   else: SIGTERM   SIGKILL, by this process, and by a shell that sleeps until then in case
 *                                                this one is stopped or dead
 *
 * What was lost already (the lease was revoked, the key deleted) is no time for grace: SIGKILL at once. When the command
 * ends by itself, what it has left in its group is ended too, before what is held is released.
 *
 * Does not promise: anything about processes that left the group (daemons, `setsid`), nor about a machine that sleeps as a
 * whole. What they do late is refused by whoever checks the fence.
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
  /** From SIGTERM to SIGKILL, ms. */
  readonly graceMs: number;
  /** Aborted when it shall be given up soon, with a reason for people: SIGTERM. */
  readonly releaseRequested?: AbortSignal;
  /** A note for people, without the end of its line. */
  readonly note: (line: string) => void;
}

/** @returns the command's exit code, or `ExitCode.lost`; nothing of its group runs any more */
export async function runWhileHeld(
  { hold, lease, clock, onEviction }: Ownership,
  command: readonly [string, ...string[]],
  { env, graceMs, releaseRequested, note }: RunOptions,
): Promise<number> {
  hold.assertHeld();
  using forwarded = new ForwardedSignals(hold);
  const group = new ProcessGroup(command, env);
  forwarded.group = group;
  await group.started;
  const killTimers: NodeJS.Timeout[] = [];
  const finished = new AbortController();
  let isLost = false;
  /** @param signal SIGTERM: to be followed by SIGKILL after a while */
  const terminate = (why: string, signal: "SIGTERM" | "SIGKILL"): void => {
    if (finished.signal.aborted) return;
    if (!isLost) note(`quorate: ${why}: terminating the command`);
    isLost = true;
    group.signal(signal);
    if (signal === "SIGTERM") killTimers.push(setTimeout(() => group.signal("SIGKILL"), graceMs));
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
  onEviction?.(finished.signal, (why) => terminate(why, "SIGKILL"));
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

/** How long killed processes may take to go before somebody is told, ms. */
const KILL_WARNING_MS = 5_000;

/** Ends what a command has left behind in its group. */
async function terminateRemaining(group: ProcessGroup, graceMs: number, note: (line: string) => void): Promise<void> {
  if (group.hasExited) return;
  group.signal("SIGTERM");
  if (await group.waitForExit(graceMs)) return;
  group.signal("SIGKILL");
  if (await group.waitForExit(KILL_WARNING_MS)) return;
  note(`quorate: process group ${group.id} is still running after SIGKILL: waiting for it to exit`);
  await group.waitForExit(Number.POSITIVE_INFINITY);
}
