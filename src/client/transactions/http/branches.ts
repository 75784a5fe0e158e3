/**
 * What a service has under way in transactions that come over HTTP: one branch of a name, one message of it at a time, and
 * each message carried out once.
 *
 *     begin ──▶ open ──prepare──▶ prepared ──commit, abort──▶ over: remembered, so that what comes late is refused
 *                │ commit-alone, rollback, abort, idle for too long ──────▲
 *
 * Answers of calls are kept as long as their branch is open: a message that comes again gets the same one. After a restart
 * of the service nothing of this is left: open branches have gone with the service's own connections, and of what was
 * prepared the participant itself knows.
 */

import { MAX_TIMER_MS } from "../../../shared/arguments/times.ts";
import type { CallOptions } from "../../connection/store.ts";
import type { Branch, BranchStatus, Participant, PreparedVote, TransactionName } from "../participant.ts";
import { branchEnded, tooManyBranches } from "./errors.ts";

export interface BranchLimits {
  readonly idleMs: number;
  /** How long it is remembered that a branch is over: longer than a message may be old. */
  readonly rememberMs: number;
  readonly maxBranches: number;
}

interface Entry<Handle> {
  readonly branch: Promise<Branch<Handle>>;
  /** By the messages' idempotency keys. */
  readonly responses: Map<string, Promise<unknown>>;
  /** Aborted when it is undone. */
  readonly stop: AbortController;
  /** The last message's end. */
  tail: Promise<unknown>;
  state: "open" | "prepared" | "over";
  timer: ReturnType<typeof setTimeout> | null;
}

export class Branches<Handle> {
  readonly #participant: Participant<Handle>;
  readonly #limits: BranchLimits;
  readonly #entries = new Map<TransactionName, Entry<Handle>>();
  /** Committed or aborted, or undone before they were begun: only their names are left. */
  readonly #refused = new Map<TransactionName, ReturnType<typeof setTimeout>>();
  /** Entries that are not over. */
  #activeCount = 0;

  constructor(participant: Participant<Handle>, limits: BranchLimits) {
    this.#participant = participant;
    this.#limits = limits;
  }

  async begin(transaction: TransactionName, call: CallOptions): Promise<void> {
    const existing = this.#entries.get(transaction);
    if (this.#refused.has(transaction) || (existing !== undefined && existing.state !== "open"))
      throw branchEnded(transaction);
    if (existing !== undefined) {
      await existing.branch;
      return;
    }
    const { maxBranches } = this.#limits;
    if (this.#activeCount >= maxBranches) throw tooManyBranches(maxBranches);
    const branch = this.#participant.begin(transaction, call);
    const entry: Entry<Handle> = {
      branch,
      responses: new Map(),
      stop: new AbortController(),
      tail: branch,
      state: "open",
      timer: null,
    };
    branch.catch(() => undefined);
    this.#entries.set(transaction, entry);
    this.#activeCount += 1;
    try {
      await branch;
      this.#resetIdleTimer(transaction, entry);
    } catch (error) {
      this.#forget(transaction, entry);
      // It was undone meanwhile.
      if (entry.stop.signal.aborted) this.#refuse(transaction);
      throw error;
    }
  }

  /** @param run what the service does, with a signal that is aborted when the branch is undone: then it is not waited for */
  async call<T>(
    transaction: TransactionName,
    key: string,
    call: CallOptions,
    run: (handle: Handle, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const entry = this.#entries.get(transaction);
    if (entry === undefined || entry.state !== "open") throw branchEnded(transaction);
    return await this.#runOnce(transaction, entry, key, call, async (branch) => {
      if (entry.state !== "open") throw branchEnded(transaction);
      const { signal } = entry.stop;
      return await raceWithSignal(run(branch.handle, signal), signal);
    });
  }

  async prepare(transaction: TransactionName, call: CallOptions): Promise<PreparedVote> {
    const entry = this.#entries.get(transaction);
    // The service was restarted, or another instance has prepared it: the participant knows.
    if (entry === undefined) {
      if ((await this.#participant.status(transaction, call)) === "prepared") return "yes";
      throw branchEnded(transaction);
    }
    return await this.#runOnce(transaction, entry, "prepare", call, async (branch) => {
      if (entry.state !== "open") throw branchEnded(transaction);
      try {
        const vote = await branch.prepare(call);
        if (vote === "yes") this.#markPrepared(transaction, entry);
        else this.#end(transaction, entry);
        return vote;
      } catch (error) {
        // Nothing of it is left, or `inDoubt` shows it.
        this.#end(transaction, entry);
        throw error;
      }
    });
  }

  async commitAlone(transaction: TransactionName, call: CallOptions): Promise<void> {
    const entry = this.#entries.get(transaction);
    if (entry === undefined) {
      if ((await this.#participant.status(transaction, call)) === "committed") return;
      throw branchEnded(transaction);
    }
    await this.#runOnce(transaction, entry, "commit-alone", call, async (branch) => {
      if (entry.state !== "open") throw branchEnded(transaction);
      this.#end(transaction, entry);
      await branch.commitAlone(call);
    });
  }

  async commit(transaction: TransactionName, call: CallOptions): Promise<void> {
    const entry = this.#entries.get(transaction);
    await entry?.tail.catch(() => undefined);
    await this.#participant.commit(transaction, call);
    // What is open was never prepared: it is undone when nothing comes any more.
    if (entry?.state === "prepared") this.#forget(transaction, entry);
    if (!this.#entries.has(transaction)) this.#refuse(transaction);
  }

  async abort(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.rollback(transaction, call);
    await this.#participant.abort(transaction, call);
    const entry = this.#entries.get(transaction);
    if (entry === undefined) return;
    // A prepare that comes again is not told "yes".
    this.#forget(transaction, entry);
    this.#refuse(transaction);
  }

  /** Undoes it unless it is prepared, and lets nothing of it be begun any more. */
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

  /** Rolls back all that is open. */
  async close(call: CallOptions): Promise<void> {
    await Promise.all([...this.#entries.keys()].map((transaction) => this.rollback(transaction, call)));
    for (const timer of [...this.#entries.values()].map((entry) => entry.timer)) clearTimeout(timer ?? undefined);
    for (const timer of this.#refused.values()) clearTimeout(timer);
  }

  /** After the messages before it; the same answer for each message with the key. */
  async #runOnce<T>(
    transaction: TransactionName,
    entry: Entry<Handle>,
    key: string,
    { timeoutMs = 0 }: CallOptions,
    run: (branch: Branch<Handle>) => Promise<T>,
  ): Promise<T> {
    const cached = entry.responses.get(key);
    if (cached !== undefined) return (await cached) as T;
    // Its sender may be gone by the time it is done.
    this.#resetIdleTimer(transaction, entry, timeoutMs);
    const previous = entry.tail;
    const response = (async () => {
      await previous.catch(() => undefined);
      return await run(await entry.branch);
    })();
    entry.tail = response;
    entry.responses.set(key, response);
    try {
      return await response;
    } finally {
      if (entry.tail === response && entry.state === "open") this.#resetIdleTimer(transaction, entry);
    }
  }

  /** @param busyMs how long it may be before it is idle */
  #resetIdleTimer(transaction: TransactionName, entry: Entry<Handle>, busyMs = 0): void {
    if (entry.state !== "open") return;
    if (entry.timer !== null) clearTimeout(entry.timer);
    const ms = busyMs + this.#limits.idleMs;
    entry.timer = unrefTimeout(() => void this.rollback(transaction, {}).catch(() => undefined), ms);
  }

  /** From now on the participant knows of it; what is kept here is for messages that come again. */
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

  /** How it ended, for messages that come again. What calls answered may be large, and nobody asks for it any more. */
  #retainResult(transaction: TransactionName, entry: Entry<Handle>): void {
    for (const key of entry.responses.keys()) if (!FINAL_RESPONSE_KEYS.has(key)) entry.responses.delete(key);
    if (entry.timer !== null) clearTimeout(entry.timer);
    entry.timer = unrefTimeout(() => this.#forget(transaction, entry), this.#limits.rememberMs);
  }

  #forget(transaction: TransactionName, entry: Entry<Handle>): void {
    if (entry.state !== "over") this.#activeCount -= 1;
    entry.state = "over";
    if (entry.timer !== null) clearTimeout(entry.timer);
    this.#entries.delete(transaction);
  }

  #refuse(transaction: TransactionName): void {
    if (this.#refused.has(transaction)) return;
    this.#refused.set(
      transaction,
      unrefTimeout(() => this.#refused.delete(transaction), this.#limits.rememberMs),
    );
  }
}

/** Keys of answers that say how a branch ended. */
const FINAL_RESPONSE_KEYS: ReadonlySet<string> = new Set(["prepare", "commit-alone"]);

/** What a call gives, unless its branch is undone before. */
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

/** A timer for which no process goes on, where there are such. */
function unrefTimeout(run: () => void, ms: number): ReturnType<typeof setTimeout> {
  const timer = setTimeout(run, Math.min(ms, MAX_TIMER_MS));
  if (typeof timer === "object" && "unref" in timer) timer.unref();
  return timer;
}
