/**
 * An in-memory participant for tests: a map of strings, in which a transaction locks each key that it reads or writes.
 * It follows the contract in `participant.ts` exactly, and supports fault injection. Any number of simulated processes
 * can share one `MemoryDatabase`.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type {
  Branch,
  BranchStatus,
  Participant,
  PreparedVote,
  TransactionName,
  TransactionRecords,
} from "../participant.ts";

/**
 * A fault to inject into one call. `refuse` fails it without executing it, and `lost` executes it but drops the
 * response. `lateMs` reports a lost response, and executes the call after that delay.
 */
export type CallFault = "refuse" | "lost" | { readonly lateMs: number };

/** The name of a participant call, such as `prepare` or `commit`. */
export type CallName =
  | "begin"
  | "work"
  | "prepare"
  | "commit"
  | "abort"
  | "commitAlone"
  | "rollback"
  | "read"
  | "replace"
  | "delete"
  | "list";

/** The handle through which a transaction reads and writes. */
export interface MemoryHandle {
  get(key: string): Promise<string | null>;
  set(key: string, value: string): Promise<void>;
}

interface BranchState {
  /** The keys that the branch has read or written. The locks are exclusive. */
  readonly locked: Set<string>;
  readonly writes: Map<string, string>;
  prepared: boolean;
}

/** The data and transaction branches that all processes share. */
export class MemoryDatabase {
  readonly name: string;
  readonly values: Map<string, string> = new Map();
  /** The records of three-phase commit. */
  readonly records: Map<TransactionName, string> = new Map();
  readonly #branches = new Map<TransactionName, BranchState>();
  /**
   * The calls from all processes in order of arrival, such as `commit quorate-…`. Calls delayed by a `lateMs` fault are
   * not logged.
   */
  readonly log: string[] = [];

  constructor(name: string) {
    this.name = name;
  }

  get inDoubt(): readonly TransactionName[] {
    return [...this.#branches].filter(([, { prepared }]) => prepared).map(([name]) => name);
  }

  getOrCreateBranch(name: TransactionName): BranchState {
    const found = this.#branches.get(name);
    if (found !== undefined) return found;
    const branch: BranchState = { locked: new Set(), writes: new Map(), prepared: false };
    this.#branches.set(name, branch);
    return branch;
  }

  hasBranch(name: TransactionName): boolean {
    return this.#branches.has(name);
  }

  /** @throws QuorateError `CONFLICT` if another transaction holds the lock */
  lock(name: TransactionName, key: string): void {
    for (const [other, { locked }] of this.#branches) {
      if (other !== name && locked.has(key)) throw lockConflict(`${key} of ${this.name} is locked by ${other}`);
    }
    this.getOrCreateBranch(name).locked.add(key);
  }

  prepare(name: TransactionName): PreparedVote {
    const branch = this.#branches.get(name);
    if (branch === undefined) throw refused(`${name} has no branch at ${this.name}`);
    if (branch.writes.size === 0) {
      this.#branches.delete(name);
      return "readOnly";
    }
    branch.prepared = true;
    return "yes";
  }

  commit(name: TransactionName): void {
    const branch = this.#branches.get(name);
    if (branch === undefined) return;
    for (const [key, value] of branch.writes) this.values.set(key, value);
    this.#branches.delete(name);
  }

  /** Discards a branch if it is in the expected state: prepared if `prepared` is true, and unprepared otherwise. */
  undo(name: TransactionName, prepared: boolean): void {
    if (this.#branches.get(name)?.prepared === prepared) this.#branches.delete(name);
  }
}

/** One process's client of a `MemoryDatabase`. */
export class MemoryParticipant implements Participant<MemoryHandle> {
  readonly name: string;
  readonly database: MemoryDatabase;
  /** The round-trip time of a call, in milliseconds. */
  latencyMs = 2;
  readonly records: TransactionRecords = {
    ready: () => Promise.resolve(),
    read: (name, call) => this.#call("read", name, call, () => this.database.records.get(name) ?? null),
    replace: (name, expected, next, call) =>
      this.#call("replace", name, call, () => {
        const matches = (this.database.records.get(name) ?? null) === expected;
        if (matches) this.database.records.set(name, next);
        return matches;
      }),
    delete: (names, call) =>
      this.#call("delete", names.join(), call, () => {
        for (const name of names) this.database.records.delete(name);
      }),
    list: (call) => this.#call("list", "records", call, () => new Map(this.database.records)),
  };
  readonly #clock: Clock;
  readonly #faults: { readonly call: CallName; readonly fault: CallFault }[] = [];
  readonly #startedBranches = new Set<TransactionName>();
  #unreachable = false;

  constructor(database: MemoryDatabase, clock: Clock) {
    this.name = database.name;
    this.database = database;
    this.#clock = clock;
  }

  /**
   * Injects a fault into the next call with this name. Several faults apply to successive calls, in the order given.
   */
  injectFault(call: CallName, fault: CallFault): void {
    this.#faults.push({ call, fault });
  }

  /** Simulates a crash of the process, which rolls back its unprepared branches. */
  crash(): void {
    for (const name of this.#startedBranches) this.database.undo(name, false);
  }

  /** While true, calls fail with `UNAVAILABLE`. */
  set unreachable(unreachable: boolean) {
    this.#unreachable = unreachable;
  }

  async begin(name: TransactionName, call: CallOptions): Promise<Branch<MemoryHandle>> {
    await this.#call("begin", name, call, () => this.database.getOrCreateBranch(name));
    this.#startedBranches.add(name);
    return {
      handle: {
        get: (key) => this.#call("work", name, {}, () => this.#get(name, key)),
        set: (key, value) => this.#call("work", name, {}, () => this.#set(name, key, value)),
      },
      prepare: (options) => this.#call("prepare", name, options, () => this.database.prepare(name)),
      commitAlone: (options) =>
        this.#call("commitAlone", name, options, () => {
          if (!this.database.hasBranch(name)) throw refused(`${name} has no branch at ${this.database.name}`);
          this.database.commit(name);
        }),
      rollback: async (options) => {
        await this.#call("rollback", name, options, () => this.database.undo(name, false)).catch(() => {
          this.database.undo(name, false);
        });
      },
    };
  }

  commit(name: TransactionName, call: CallOptions): Promise<void> {
    return this.#call("commit", name, call, () => this.database.commit(name));
  }

  abort(name: TransactionName, call: CallOptions): Promise<void> {
    return this.#call("abort", name, call, () => this.database.undo(name, true));
  }

  async status(name: TransactionName): Promise<BranchStatus> {
    if (this.#unreachable) throw unreachable(this.name);
    return this.database.inDoubt.includes(name) ? "prepared" : "unknown";
  }

  async inDoubt(): Promise<readonly TransactionName[]> {
    if (this.#unreachable) throw unreachable(this.name);
    return this.database.inDoubt;
  }

  #get(name: TransactionName, key: string): string | null {
    this.database.lock(name, key);
    return this.database.getOrCreateBranch(name).writes.get(key) ?? this.database.values.get(key) ?? null;
  }

  #set(name: TransactionName, key: string, value: string): void {
    this.database.lock(name, key);
    this.database.getOrCreateBranch(name).writes.set(key, value);
  }

  #call<T>(call: CallName, name: TransactionName, { signal }: CallOptions, run: () => T): Promise<T> {
    const at = this.#faults.findIndex((entry) => entry.call === call);
    const fault = at < 0 ? null : (this.#faults.splice(at, 1)[0]?.fault ?? null);
    return new Promise((resolve, reject) => {
      const half = this.latencyMs / 2;
      const respond = (settle: () => void): void => void this.#clock.after(half, settle, true);
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
      const execute = (): void => {
        this.database.log.push(`${call} ${name}`);
        if (fault === "refuse") return respond(() => reject(refused(`${call}: ordered by the test`)));
        try {
          const result = run();
          if (fault === "lost") respond(() => reject(responseLost(call)));
          else respond(() => resolve(result));
        } catch (error) {
          respond(() => reject(error));
        }
      };
      if (this.#unreachable) return respond(() => reject(unreachable(this.name)));
      if (typeof fault === "object" && fault !== null) {
        respond(() => reject(responseLost(call)));
        this.#clock.after(fault.lateMs, () => {
          try {
            run();
          } catch {
            // The caller has already received an error, so the failure of the late call is ignored.
          }
        });
        return;
      }
      this.#clock.after(half, execute, true);
    });
  }
}

function refused(message: string): QuorateError {
  return new QuorateError("REFUSED", GrpcStatus.aborted, message);
}

function lockConflict(message: string): QuorateError {
  return new QuorateError("CONFLICT", GrpcStatus.aborted, message, { retryable: true });
}

function responseLost(call: CallName): QuorateError {
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, `the answer to ${call} was lost`, {
    retryable: false,
  });
}

function unreachable(name: string): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, `${name} can't be reached: ordered by the test`);
}
