/** Tracks the life cycle of a held lock, permit or leadership, on every backend. */
import type { Clock } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions } from "../connection/store.ts";
import { beginAcquisition } from "../context/guesses/acquisitions.ts";
import { type EndSignal, hasCode, OperationContext } from "../context/operation-context.ts";
import type { HolderCallbacks } from "../session/holder-callbacks.ts";
import { released } from "./errors.ts";
import type { HeldLock, HoldOptions } from "./held-lock.ts";
import { trackHold } from "./own-holds.ts";

export type HoldEvent = "acquired" | "lost" | "released";

export interface HoldSource {
  readonly what: string;
  readonly clock: Clock;
  /**
   * The hold ends when this lease ends. `check` compares the lease's deadline with the clock, and returns true if it is
   * still valid.
   */
  readonly lease: EndSignal & { check(): boolean };
  /** Those of the client whose `close()` releases the hold. */
  readonly callbacks: HolderCallbacks | undefined;
  /** Releases the resource on the server. Called at most once, after `signal` was aborted. */
  drop(): Promise<void>;
  /** Throws if the release has shown that the resource was lost before it. */
  assertHeldUntilRelease(): Promise<void> | void;
  report(event: HoldEvent, state: HoldState): void;
}

/** How long the end of an `await using` block waits for a server that does not respond. */
const DISPOSE_TIMEOUT_MS = 5_000;

/** Finds the state of a hold without adding a member to the public classes. */
const stateByHold = new WeakMap<object, HoldState>();

export function stateOf(hold: object): HoldState | undefined {
  return stateByHold.get(hold);
}

export class HoldState {
  readonly hold: object;
  readonly #source: HoldSource;
  readonly #untrack: () => void;
  readonly #unsubscribe: () => void;
  /** The abort controller and the abort reason are created on demand, because most holders never read them. */
  #controller: AbortController | null = null;
  #reason: QuorateError | null = null;
  /** Creates the error that explains why the hold ended. Null while the resource is held. */
  #createReason: (() => QuorateError) | null = null;
  #deletion: Promise<void> | null = null;
  /** Whether the hold has been released or lost. An interrupted hold has ended, but still awaits one of these. */
  #isGone = false;

  constructor(hold: object, source: HoldSource) {
    this.#untrack = trackHold(source.clock, source.what, hold);
    this.hold = hold;
    this.#source = source;
    stateByHold.set(hold, this);
    source.report("acquired", this);
    this.#unsubscribe = source.lease.onEnd((reason) => this.#endWith(reason));
  }

  get what(): string {
    return this.#source.what;
  }

  get held(): boolean {
    return this.#source.lease.check() && this.#createReason === null;
  }

  get signal(): AbortSignal {
    this.#source.lease.check();
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#createReason !== null) this.#controller.abort(this.reason);
    }
    return this.#controller.signal;
  }

  /** Why the resource is no longer held, or null while it is held. */
  get reason(): QuorateError | null {
    this.#reason ??= this.#createReason?.() ?? null;
    return this.#reason;
  }

  assertHeld(): void {
    const reason = this.held ? null : this.reason;
    if (reason !== null) throw reason;
  }

  /** Call it after the release. @throws QuorateError for a loss that only the release has revealed */
  async assertHeldUntilRelease(): Promise<void> {
    await this.#source.assertHeldUntilRelease();
  }

  async release(options?: CallOptions): Promise<void> {
    options = checkOptions("hold.release", options, is.CALL);
    const { what, clock } = this.#source;
    const deletion = this.giveUp(() => released(what));
    if (options.signal === undefined && options.timeoutMs === undefined) return await deletion;
    using ctx = new OperationContext(clock, { ...options, label: `release of ${what}` });
    await ctx.race(deletion);
  }

  /** Ends the hold locally, then releases the resource on the server. */
  giveUp(createReason: () => QuorateError): Promise<void> {
    if (!this.#isGone) {
      this.#unsubscribe();
      // An abort listener may call `release` reentrantly during this call.
      this.#markGone(createReason);
      this.#source.report("released", this);
    }
    this.#deletion ??= this.#source.drop();
    return this.#deletion;
  }

  /** The stages in the `close()` of the client that will release the hold. */
  get client(): Pick<HolderCallbacks, "open" | "working"> | undefined {
    return this.#source.callbacks;
  }

  /**
   * Makes a closing client wait for the release, which follows the callback that the caller is about to run.
   * @throws QuorateError `SESSION_CLOSED` if the client has already interrupted its callbacks
   */
  beginCallback(): void {
    if (!this.#isGone) this.#source.callbacks?.add(this);
  }

  /** Ends the hold because its key no longer exists, although its lease may. */
  lose(reason: QuorateError): void {
    if (this.#isGone) return;
    this.#unsubscribe();
    this.#endWith(reason);
  }

  interrupt(reason: QuorateError): void {
    if (this.#source.lease.check()) this.#markEnded(() => reason);
  }

  #endWith(reason: QuorateError): void {
    this.#markGone(() => reason);
    this.#source.report(hasCode(reason, "SESSION_CLOSED") ? "released" : "lost", this);
  }

  #markGone(createReason: () => QuorateError): void {
    this.#isGone = true;
    this.#source.callbacks?.delete(this);
    this.#markEnded(createReason);
  }

  #markEnded(createReason: () => QuorateError): void {
    if (this.#createReason !== null) return;
    this.#untrack();
    this.#createReason = createReason;
    this.#controller?.abort(this.reason);
  }
}

/** Records `hold`, or its `parts`, for the handler in whose async context it was requested. */
export type AssignHold = <H extends Pick<HeldLock, "signal"> | null>(hold: H, parts?: Iterable<HeldLock>) => H;

/** Call this before an acquisition's first `await`, and pass the acquired hold to the result. See `HoldScope`. */
export function startAcquisition(
  { detached }: HoldOptions,
  kind: "lock" | "readWriteLock" | "semaphore" = "lock",
): AssignHold {
  const acquisition = detached === true ? null : beginAcquisition(kind === "semaphore");
  return (hold, parts) => {
    if (hold !== null)
      acquisition?.grant(
        hold,
        [...(parts ?? [hold])].flatMap((part) => stateOf(part) ?? []),
      );
    return hold;
  };
}

/** Releases `hold` with a timeout of `DISPOSE_TIMEOUT_MS`, and does not throw if the release times out. */
export async function dispose(hold: Pick<HeldLock, "release">): Promise<void> {
  try {
    await hold.release({ timeoutMs: DISPOSE_TIMEOUT_MS });
  } catch (error) {
    if (!hasCode(error, "TIMEOUT")) throw error;
  }
}
