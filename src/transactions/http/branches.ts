/**
 * Tracks a service's branches of transactions that arrive over HTTP. Each transaction has one branch, whose requests
 * run one at a time and at most once.
 *
 *     begin ──▶ open ──prepare──▶ prepared ──commit, abort──▶ ended: remembered, so that late requests are rejected
 *                 │ commit-alone, rollback, abort, idle timeout ───────────▲
 *
 * Responses to calls are cached while their branch is open, so a duplicate request gets the same response. None of this
 * state survives a restart of the service. Open branches are then rolled back with the service's connections, and the
 * participant itself tracks the prepared ones.
 *
 * A repeated `begin` can open a second, empty branch on another instance, or on this one after a restart. Each branch
 * therefore has a random token. The coordinator repeats the one that it received, and a branch with another token
 * counts as missing, so the branch that votes is the one that ran every successful call.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode } from "../../errors.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { markBranchError } from "../branch-errors.ts";
import type { BranchStatus, Participant, PreparedVote, TransactionName } from "../participant.ts";
import { branchEnded, tooManyBranches } from "./errors.ts";
import { ServiceBranch } from "./service-branch.ts";

export interface BranchLimits {
  readonly idleMs: number;
  /** How long an ended branch is remembered, in ms. It must exceed the maximum age of a request. */
  readonly rememberMs: number;
  readonly maxBranches: number;
}

/** The options of a request, with the branch token from its body. The protocol lets a coordinator send none. */
export interface BranchRequest extends CallOptions {
  readonly token?: unknown;
  /** The numbers of the calls that the coordinator has abandoned. */
  readonly abandoned?: readonly number[];
}

interface Entry<Handle> {
  readonly token: string;
  /** Whether the coordinator has announced that it repeats the token. */
  readonly requiresToken: boolean;
  readonly branch: Promise<ServiceBranch<Handle>>;
  /** Cached responses, by idempotency key. */
  readonly responses: Map<string, Promise<unknown>>;
  /** Aborted when the branch is rolled back. */
  readonly stop: AbortController;
  /** Settles when the last queued request has finished. */
  tail: Promise<unknown>;
  state: "open" | "prepared" | "over";
  timer: ReturnType<typeof setTimeout> | null;
}

export class Branches<Handle> {
  readonly #participant: Participant<Handle>;
  readonly #limits: BranchLimits;
  readonly #entries = new Map<TransactionName, Entry<Handle>>();
  /**
   * Transactions that were committed, or that ended before they began here. Only their names are kept, to reject late
   * requests.
   */
  readonly #refused = new Map<TransactionName, ReturnType<typeof setTimeout>>();
  /** The number of entries that are open or prepared. */
  #activeCount = 0;
  #forgetting: Promise<void> | null = null;
  /** The entries that are open, or whose last request is still running. */
  readonly #unprepared = new Set<Entry<Handle>>();
  /** Called when `#unprepared` becomes empty. */
  readonly #drains = new Set<() => void>();

  constructor(participant: Participant<Handle>, limits: BranchLimits) {
    this.#participant = participant;
    this.#limits = limits;
  }

  /**
   * Opens the branch unless it is open, and returns its token.
   * @param remainingMs the time until the transaction times out
   */
  async begin(
    transaction: TransactionName,
    call: CallOptions,
    requiresToken = false,
    remainingMs: number = Number.POSITIVE_INFINITY,
  ): Promise<string> {
    const deadline = performance.now() + remainingMs;
    const { maxBranches } = this.#limits;
    if (this.#activeCount >= maxBranches) {
      this.#forgetting ??= this.#forgetFinished(call).finally(() => {
        this.#forgetting = null;
      });
      await this.#forgetting;
    }
    const existing = this.#entries.get(transaction);
    if (this.#refused.has(transaction) || (existing !== undefined && existing.state !== "open"))
      throw branchEnded(transaction);
    if (existing !== undefined) {
      await existing.branch;
      return existing.token;
    }
    if (this.#activeCount >= maxBranches) throw tooManyBranches(maxBranches);
    const branch = Promise.resolve(this.#participant.begin(transaction, call)).then(
      (begun) => new ServiceBranch(begun, { transaction, deadline }),
    );
    const entry: Entry<Handle> = {
      token: crypto.randomUUID(),
      requiresToken,
      branch,
      responses: new Map(),
      stop: new AbortController(),
      tail: branch,
      state: "open",
      timer: null,
    };
    branch.catch(() => undefined);
    this.#entries.set(transaction, entry);
    this.#unprepared.add(entry);
    this.#activeCount += 1;
    try {
      await branch;
      this.#resetIdleTimer(transaction, entry);
      return entry.token;
    } catch (error) {
      this.#forget(transaction, entry);
      // No statement of the application has run yet.
      if (hasCode(error, "DATABASE_REFUSED")) markBranchError(error, transaction, "failure");
      // The branch was rolled back while it was starting.
      if (entry.stop.signal.aborted) this.#refuse(transaction);
      throw error;
    }
  }

  /** Whether this instance has the branch with this token, or remembers how it ended. */
  holds(transaction: TransactionName, token: unknown): boolean {
    return this.#find(transaction, token) !== undefined;
  }

  /** Returns those of a request's abandoned calls that leave nothing in the branch. Call it once that request has succeeded. */
  async undone(transaction: TransactionName, { token, abandoned = [] }: BranchRequest): Promise<readonly number[]> {
    return (await this.#find(transaction, token)?.branch)?.undone(abandoned) ?? [];
  }

  /**
   * Runs one call of the service in an open branch. A duplicate with the same `key` gets the same response.
   * @param key ends with a slash and the call's number
   * @param run the service's operation. If the branch is rolled back, its signal is aborted and its result is not
   * awaited.
   */
  async call<T>(
    transaction: TransactionName,
    key: string,
    { token, abandoned, ...call }: BranchRequest,
    run: (handle: Handle, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const entry = this.#receive(transaction, token, abandoned);
    if (entry === undefined || entry.state !== "open") throw branchEnded(transaction);
    return await this.#runOnce(transaction, entry, key, call, async (branch) => {
      const { signal } = entry.stop;
      return await raceWithSignal(
        branch.call(Number(key.slice(key.lastIndexOf("/") + 1)), (handle) => run(handle, signal)),
        signal,
      );
    });
  }

  async prepare(transaction: TransactionName, { token, abandoned, ...call }: BranchRequest): Promise<PreparedVote> {
    const entry = this.#receive(transaction, token, abandoned);
    // Without an entry, the service may have restarted, or another instance may have prepared the branch, so ask the
    // participant.
    if (entry === undefined) {
      const isPrepared =
        (await this.#participant.hasPrepared?.(transaction, call)) ??
        (await this.#participant.status(transaction, call)) === "prepared";
      if (isPrepared) return "yes";
      throw branchEnded(transaction);
    }
    return await this.#runOnce(transaction, entry, "prepare", call, async (branch) => {
      try {
        const vote = await branch.prepare(call);
        if (vote === "yes") this.#markPrepared(transaction, entry);
        else this.#end(transaction, entry);
        return vote;
      } catch (error) {
        // The branch is either rolled back, or prepared and listed by `inDoubt`.
        this.#end(transaction, entry);
        throw error;
      }
    });
  }

  async commitAlone(transaction: TransactionName, { token, abandoned, ...call }: BranchRequest): Promise<void> {
    const entry = this.#receive(transaction, token, abandoned);
    if (entry === undefined) {
      if ((await this.#participant.status(transaction, call)) === "committed") return;
      throw branchEnded(transaction);
    }
    await this.#runOnce(transaction, entry, "commit-alone", call, async (branch) => {
      this.#end(transaction, entry);
      await branch.commitAlone(call);
    });
  }

  async commit(transaction: TransactionName, call: CallOptions): Promise<void> {
    const entry = this.#entries.get(transaction);
    await entry?.tail.catch(() => undefined);
    await this.#participant.commit(transaction, call);
    // An entry that is still open was never prepared. Its idle timer rolls it back.
    if (entry?.state === "prepared") this.#forget(transaction, entry);
    if (!this.#entries.has(transaction)) this.#refuse(transaction);
  }

  async abort(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.rollback(transaction, call);
    await this.#participant.abort(transaction, call);
    const entry = this.#entries.get(transaction);
    if (entry === undefined) return;
    // Drop the cached vote, so that a duplicate prepare does not get "yes".
    entry.responses.delete("prepare");
    this.#end(transaction, entry);
  }

  /** Rolls the branch back unless it is prepared, and prevents it from being begun again. */
  async rollback(transaction: TransactionName, call: CallOptions): Promise<void> {
    const entry = this.#entries.get(transaction);
    if (entry === undefined) {
      this.#refuse(transaction);
      return;
    }
    if (entry.state === "open") entry.stop.abort(branchEnded(transaction));
    const previous = entry.tail;
    const rolling = (async () => {
      await previous.catch(() => undefined);
      if (entry.state !== "open") return;
      this.#end(transaction, entry);
      const branch = await entry.branch.catch(() => null);
      await branch?.rollback(call);
    })();
    entry.tail = rolling;
    await rolling;
  }

  async status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus> {
    return await this.#participant.status(transaction, call);
  }

  /** Waits until no branch is open, and returns the number that still are at the timeout. */
  async drain(timeoutMs: number, signal: AbortSignal = new AbortController().signal): Promise<number> {
    signal.throwIfAborted();
    if (this.#unprepared.size === 0) return 0;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    // This timer keeps the process alive, so that the code after `drain()` runs.
    const timer = setTimeout(resolve, Math.min(timeoutMs, MAX_TIMER_MS));
    this.#drains.add(resolve);
    try {
      await raceWithSignal(ended, signal);
      return this.#unprepared.size;
    } finally {
      clearTimeout(timer);
      this.#drains.delete(resolve);
    }
  }

  /** Rolls back all open branches and cancels the timers. */
  async close(call: CallOptions): Promise<void> {
    await Promise.all([...this.#entries.keys()].map((transaction) => this.rollback(transaction, call)));
    for (const timer of [...this.#entries.values()].map((entry) => entry.timer)) clearTimeout(timer ?? undefined);
    for (const timer of this.#refused.values()) clearTimeout(timer);
  }

  #find(transaction: TransactionName, token: unknown): Entry<Handle> | undefined {
    const entry = this.#entries.get(transaction);
    return (token === undefined ? entry?.requiresToken === false : entry?.token === token) ? entry : undefined;
  }

  /** Finds a request's branch, and tells it of abandoned calls at once, so that those that are still queued do not run. */
  #receive(transaction: TransactionName, token: unknown, abandoned: readonly number[] = []): Entry<Handle> | undefined {
    const entry = this.#find(transaction, token);
    if (abandoned.length > 0) entry?.branch.then((branch) => branch.abandon(abandoned)).catch(() => undefined);
    return entry;
  }

  /** Forgets the prepared branches that another instance has finished, so that they do not count toward `maxBranches`. */
  async #forgetFinished(call: CallOptions): Promise<void> {
    const prepared = [...this.#entries].filter(([, { state }]) => state === "prepared");
    if (prepared.length === 0) return;
    const inDoubt = new Set(await this.#participant.inDoubt(call));
    for (const [transaction, entry] of prepared) {
      if (inDoubt.has(transaction)) continue;
      this.#forget(transaction, entry);
      this.#refuse(transaction);
    }
  }

  /** Runs a request after the earlier ones, if the branch is still open. Duplicates with the same key get the same response. */
  async #runOnce<T>(
    transaction: TransactionName,
    entry: Entry<Handle>,
    key: string,
    { timeoutMs = 0 }: CallOptions,
    run: (branch: ServiceBranch<Handle>) => Promise<T>,
  ): Promise<T> {
    const cached = entry.responses.get(key);
    if (cached !== undefined) return (await cached) as T;
    // Start the idle timer before running the request, because the sender may be gone by the time the request finishes.
    this.#resetIdleTimer(transaction, entry, timeoutMs);
    const previous = entry.tail;
    const response = (async () => {
      await previous.catch(() => undefined);
      const branch = await entry.branch;
      // A rollback does not wait for the call that it interrupts, so a request queued behind that call would find it half done.
      if (entry.state !== "open" || entry.stop.signal.aborted) throw branchEnded(transaction);
      return await run(branch);
    })();
    entry.tail = response;
    entry.responses.set(key, response);
    try {
      return await response;
    } finally {
      if (entry.tail === response && entry.state === "open") this.#resetIdleTimer(transaction, entry);
    }
  }

  /** @param busyMs additional time for a request that is still running */
  #resetIdleTimer(transaction: TransactionName, entry: Entry<Handle>, busyMs = 0): void {
    if (entry.state !== "open") return;
    if (entry.timer !== null) clearTimeout(entry.timer);
    const ms = busyMs + this.#limits.idleMs;
    entry.timer = unrefTimeout(() => void this.rollback(transaction, {}).catch(() => undefined), ms);
  }

  /**
   * Marks the entry as prepared. The participant tracks a prepared branch itself, so the entry remains only to respond
   * to duplicate requests.
   */
  #markPrepared(transaction: TransactionName, entry: Entry<Handle>): void {
    entry.state = "prepared";
    this.#retainResult(transaction, entry);
  }

  #end(transaction: TransactionName, entry: Entry<Handle>): void {
    if (entry.state === "over") return;
    entry.state = "over";
    this.#activeCount -= 1;
    this.#retainResult(transaction, entry);
  }

  /**
   * Keeps the branch's final response for duplicate requests, for `rememberMs`. Drops the responses to calls, which may
   * be large and are not needed again.
   */
  #retainResult(transaction: TransactionName, entry: Entry<Handle>): void {
    for (const key of entry.responses.keys()) if (!FINAL_RESPONSE_KEYS.has(key)) entry.responses.delete(key);
    if (entry.timer !== null) clearTimeout(entry.timer);
    entry.timer = unrefTimeout(() => this.#forget(transaction, entry), this.#limits.rememberMs);
    this.#leaveUnprepared(entry);
  }

  /** Removes the entry from `#unprepared` after its last request, which may be a commit or a rollback. */
  #leaveUnprepared(entry: Entry<Handle>): void {
    const remove = (): void => {
      this.#unprepared.delete(entry);
      if (this.#unprepared.size === 0) for (const resolve of this.#drains) resolve();
    };
    entry.tail.then(remove, remove);
  }

  #forget(transaction: TransactionName, entry: Entry<Handle>): void {
    if (entry.state !== "over") this.#activeCount -= 1;
    entry.state = "over";
    if (entry.timer !== null) clearTimeout(entry.timer);
    this.#entries.delete(transaction);
    this.#leaveUnprepared(entry);
  }

  #refuse(transaction: TransactionName): void {
    if (this.#refused.has(transaction)) return;
    this.#refused.set(
      transaction,
      unrefTimeout(() => this.#refused.delete(transaction), this.#limits.rememberMs),
    );
  }
}

/** The keys of the responses that are kept once a branch is prepared or has ended. */
const FINAL_RESPONSE_KEYS: ReadonlySet<string> = new Set(["prepare", "commit-alone"]);

/** Settles like `working`, but rejects as soon as the signal is aborted. */
async function raceWithSignal<T>(working: Promise<T>, signal: AbortSignal): Promise<T> {
  working.catch(() => undefined);
  signal.throwIfAborted();
  const { promise: stopped, reject } = Promise.withResolvers<never>();
  const stop = (): void => reject(signal.reason);
  signal.addEventListener("abort", stop, { once: true });
  try {
    return await Promise.race([working, stopped]);
  } finally {
    signal.removeEventListener("abort", stop);
  }
}

/** Starts a timer that does not keep the process alive, on runtimes that support `unref`. */
function unrefTimeout(run: () => void, ms: number): ReturnType<typeof setTimeout> {
  const timer = setTimeout(run, Math.min(ms, MAX_TIMER_MS));
  if (typeof timer === "object" && "unref" in timer) timer.unref();
  return timer;
}
