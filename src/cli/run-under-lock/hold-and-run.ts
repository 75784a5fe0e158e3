/**
 * Implements the steps shared by `lock`, `semaphore` and `elect`: acquire a resource, hold it while a command runs or
 * until Ctrl-C, and release it.
 */
import type { Command } from "commander";
import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { describeHolder } from "../../client/coordination/holder-lookup.ts";
import type { HeldLock } from "../../client/coordination/interfaces.ts";
import type { LockHolder, QuorateError } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { type CommandContext, type Connector, type LibraryContext } from "../client-options.ts";
import { ExitCode, ExitWith, exitCodeOfSignal, oneLine, usageError } from "../failure.ts";
import type { HolderOrWaiter } from "../format/holders.ts";
import { hexId, table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { graceOf, type HoldOptions } from "./hold-options.ts";
import { Interrupt } from "./interrupt.ts";
import { type Ownership, ownershipOf } from "./ownership.ts";
import { runWhileHeld } from "./run-while-held.ts";

export interface HoldTarget<Q, H extends HeldLock> {
  /** The name given on the command line. */
  readonly name: string;
  readonly connect: Connector<Q>;
  acquire(q: Q, call: CallOptions): Promise<H>;
  /** Resolves to null if the resource is not available immediately. */
  tryAcquire?(q: Q, call: CallOptions): Promise<H | null>;
  /** Lists the holders and waiters, to name the holder after `tryAcquire` has failed. */
  contenders?(q: Q, call: CallOptions): Promise<readonly HolderOrWaiter[]>;
  /** Returns a signal that is aborted when the holder is asked to release the resource. */
  releaseRequested?(hold: H): AbortSignal;
}

/** How long a release waits for an unresponsive store. */
const RELEASE_TIMEOUT_MS = 5_000;
/** How long `--timeout 0` waits to learn who the holder is. */
const HOLDER_TIMEOUT_MS = 1_000;

/**
 * @param argv the command to run and its arguments; if empty, the resource is held until Ctrl-C
 * @throws ExitWith with the command's exit code, or the exit code for the failure; this function never returns
 */
export async function holdAndRun<Q, H extends HeldLock>(
  terminal: Terminal,
  command: Command,
  argv: readonly string[],
  options: HoldOptions,
  target: HoldTarget<Q, H>,
): Promise<never> {
  const graceMs = graceOf(options);
  if (argv.length > 0 && process.platform === "win32") {
    throw usageError("running a command is not supported on Windows, which has no POSIX process groups");
  }
  terminal.becomeService?.();
  using interrupt = new Interrupt();
  const startedAt = performance.now();
  try {
    await target.connect(terminal, command, { ttlMs: options.ttl, signal: interrupt.signal }, async (context) => {
      const hold = await acquire(context, options, target, interrupt.signal);
      try {
        interrupt.signal.throwIfAborted();
        const ownership = ownershipOf(target.name, hold);
        const [file, ...args] = argv;
        if (file === undefined) return await holdUntilInterrupted(interrupt, ownership, context);
        const releaseRequested = target.releaseRequested?.(hold);
        const env = { ...terminal.env, ...lockVariables(ownership) };
        const note = (line: string): void => terminal.err(`${line}\n`);
        const code = await runWhileHeld(ownership, [file, ...args], {
          env,
          // Scale the grace period down if the backend granted a shorter TTL than --ttl. The full grace period could
          // otherwise start before the first renewal.
          graceMs: graceMs * Math.min(1, ownership.lease.ttlMs / options.ttl),
          note,
          notesWritten: async () => await terminal.errDrained?.(),
          ...(releaseRequested === undefined ? {} : { releaseRequested }),
        });
        throw new ExitWith(code);
      } finally {
        await release(hold, terminal);
      }
    });
  } catch (error) {
    if (error instanceof ExitWith) throw error;
    if (interrupt.first !== null) throw new ExitWith(exitCodeOfSignal(interrupt.first));
    if (hasCode(error, "USAGE")) throw error;
    if (isAcquireTimeout(error, options, startedAt))
      throw acquireTimeoutError(target.name, options, (error as QuorateError).holder);
    throw new ExitWith(ExitCode.unavailable, `Error: ${oneLine(error)}`);
  }
  throw new ExitWith(ExitCode.ok);
}

async function acquire<Q, H extends HeldLock>(
  { q }: LibraryContext<Q>,
  options: HoldOptions,
  target: HoldTarget<Q, H>,
  signal: AbortSignal,
): Promise<H> {
  const { timeout } = options;
  if (timeout !== 0)
    return await target.acquire(q, { signal, ...(timeout === undefined ? {} : { timeoutMs: timeout }) });
  const hold = await target.tryAcquire?.(q, { signal });
  if (hold === undefined) throw usageError("--timeout 0 is not supported by this command: use a positive duration");
  if (hold !== null) return hold;
  const contenders = await target.contenders?.(q, { signal, timeoutMs: HOLDER_TIMEOUT_MS }).catch(() => []);
  const holder = contenders?.find(({ holds }) => holds);
  throw acquireTimeoutError(target.name, options, holder);
}

/**
 * Returns true if the error is a TIMEOUT and `--timeout` has elapsed. The error alone is not enough, because a single
 * request can time out earlier.
 */
function isAcquireTimeout(error: unknown, { timeout }: HoldOptions, startedAt: number): boolean {
  return hasCode(error, "TIMEOUT") && timeout !== undefined && performance.now() - startedAt >= timeout;
}

function acquireTimeoutError(name: string, { timeout = 0 }: HoldOptions, holder: LockHolder | undefined): ExitWith {
  const why = timeout === 0 ? "is held by another client" : `was not acquired within ${formatDuration(timeout)}`;
  const heldBy = holder === undefined ? "" : ` (${timeout === 0 ? "" : "held by "}${describeHolder(holder)})`;
  return new ExitWith(ExitCode.timedOut, `quorate: ${JSON.stringify(name)} ${why}${heldBy}`);
}

/**
 * Prints the fencing token and waits for Ctrl-C.
 * @throws ExitWith if ownership is lost first
 */
async function holdUntilInterrupted(
  interrupt: Interrupt,
  ownership: Ownership,
  { print }: CommandContext,
): Promise<void> {
  const { hold, name, key, leaseId } = ownership;
  const { fence } = hold;
  print({
    plain: () => `${fence}\n`,
    table: () => table(["NAME", "FENCE", "LEASE", "KEY"], [[name, String(fence), hexId(leaseId), key]]),
    json: () => ({ name, fence, lease: leaseId, key }),
  });
  const { promise, resolve } = Promise.withResolvers<string | null>();
  interrupt.signal.addEventListener("abort", () => resolve(null), { once: true });
  hold.signal.addEventListener("abort", () => resolve(oneLine(hold.signal.reason)), { once: true });
  // Keep the process alive explicitly, because neither signal handlers nor lease renewals do.
  const lossReason = await stayAlive(promise);
  if (lossReason !== null) throw new ExitWith(ExitCode.lost, `quorate: ${lossReason}`);
}

function lockVariables({ hold, name, key, leaseId }: Ownership): Readonly<Record<string, string>> {
  return {
    QUORATE_LOCK_NAME: name,
    QUORATE_LOCK_KEY: key,
    QUORATE_FENCE: String(hold.fence),
    QUORATE_LEASE: hexId(leaseId),
  };
}

async function release(hold: HeldLock, terminal: Terminal): Promise<void> {
  if (!hold.held) return;
  try {
    await hold.release({ timeoutMs: RELEASE_TIMEOUT_MS });
  } catch (error) {
    terminal.err(
      `quorate: could not release ${hold.what}, so it may be held until its lease expires: ${oneLine(error)}\n`,
    );
  }
}
