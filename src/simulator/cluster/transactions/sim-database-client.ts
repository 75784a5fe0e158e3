/** The client of a simulated database. Its calls go over the simulated network, and may be lost or duplicated. */

import { CallFailure, type Channel } from "../../../client/connection/channel.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type {
  Branch,
  BranchStatus,
  Participant,
  PreparedVote,
  TransactionRecords,
} from "../../../transactions/participant.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import { networkDialler } from "../client-processes/network-channel.ts";
import { DATABASE_PORT } from "./sim-database.ts";
import { type DatabaseRequest, type DatabaseResponse, databaseMethod } from "./sim-database-protocol.ts";
import type { Balance, ReadWriteSet } from "./sim-database-state.ts";

/** The handle that `tx.on(database)` returns. */
export interface SimDatabaseHandle {
  get(accounts: readonly string[]): Promise<ReadonlyMap<string, Balance>>;
  put(account: string, balance: Balance): Promise<void>;
}

/** Faults injected into database calls, in addition to network faults. */
export interface DatabaseCallFaults {
  /** Whether the next request or response is lost. */
  shouldDrop(): boolean;
  /**
   * Called before each request other than a one-phase commit is sent, so that the request can be delivered again later.
   */
  sent(request: Uint8Array): void;
  /**
   * Called before an update of a three-phase record is sent. May delay it, so that the updates of one protocol round
   * are not all sent at once.
   */
  beforeRecordUpdate(): Promise<void>;
}

const CALL_TIMEOUT_MS = 2_000;
const DIAL_TIMEOUT_MS = 1_000;

export class SimDatabaseClient implements Participant<SimDatabaseHandle> {
  readonly name: string;
  readonly records: TransactionRecords = {
    ready: async () => undefined,
    read: async (name, call) => recordsOf(await this.#call({ op: "readRecord", name }, call)).get(name) ?? null,
    replace: async (name, expected, next, call) => {
      if (expected !== null) await this.#faults.beforeRecordUpdate();
      return (await this.#call({ op: "replaceRecord", name, expected, next }, call)).is === "done";
    },
    delete: async (names, call) => {
      await this.#call({ op: "deleteRecords", names }, call);
    },
    list: async (call) => recordsOf(await this.#call({ op: "listRecords" }, call)),
  };
  readonly #incarnation: ClientIncarnation;
  readonly #faults: DatabaseCallFaults;
  #channel: Promise<Channel> | null = null;

  constructor(name: string, incarnation: ClientIncarnation, faults: DatabaseCallFaults) {
    this.name = name;
    this.#incarnation = incarnation;
    this.#faults = faults;
  }

  async begin(name: string): Promise<Branch<SimDatabaseHandle>> {
    const reads = new Map<string, string | null>();
    const writes = new Map<string, Balance>();
    const share = (): ReadWriteSet => ({ reads: [...reads], writes: [...writes] });
    return {
      handle: {
        get: async (accounts) => {
          const response = await this.#call({ op: "read", accounts });
          const found = new Map(response.is === "balances" ? response.balances : []);
          for (const account of accounts) {
            const by = found.get(account)?.by ?? null;
            if (reads.has(account) && reads.get(account) !== by) throw conflict(`${account} was changed meanwhile`);
            reads.set(account, by);
            const written = writes.get(account);
            if (written !== undefined) found.set(account, written);
          }
          return found;
        },
        put: async (account, balance) => void writes.set(account, balance),
      },
      prepare: async (call): Promise<PreparedVote> => {
        await this.#call({ op: "prepare", name, share: share() }, call);
        return "yes";
      },
      commitAlone: async (call) => {
        try {
          await this.#call({ op: "commitAlone", name, share: share() }, call);
        } catch (error) {
          if (!(error instanceof CallFailure) || !error.mayHaveArrived) throw error;
          throw new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, `${this.name} did not respond`, {
            cause: error,
          });
        }
      },
      rollback: async () => undefined,
    };
  }

  async commit(name: string, call: CallOptions): Promise<void> {
    await this.#call({ op: "commit", name, by: this.#incarnation.name }, call);
  }

  async abort(name: string, call: CallOptions): Promise<void> {
    await this.#call({ op: "abort", name, by: this.#incarnation.name }, call);
  }

  async status(name: string, call: CallOptions): Promise<BranchStatus> {
    return (await this.inDoubt(call)).includes(name) ? "prepared" : "unknown";
  }

  async inDoubt(call: CallOptions): Promise<readonly string[]> {
    const response = await this.#call({ op: "inDoubt" }, call);
    return response.is === "in doubt" ? response.names : [];
  }

  async #call(
    request: DatabaseRequest,
    { signal, timeoutMs = CALL_TIMEOUT_MS }: CallOptions = {},
  ): Promise<DatabaseResponse> {
    const channel = await this.#connected();
    const call = { timeoutMs: Math.min(timeoutMs, CALL_TIMEOUT_MS), ...(signal === undefined ? {} : { signal }) };
    // A one-phase commit is never duplicated, because a repeated request could not determine the outcome of the first.
    if (request.op !== "commitAlone") this.#faults.sent(databaseMethod.encode(request));
    const response = this.#faults.shouldDrop() ? null : await channel.call(databaseMethod, request, call);
    if (response === null || this.#faults.shouldDrop()) {
      const message = `${this.name} did not respond`;
      throw new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, message, { mayHaveArrived: true });
    }
    if (response.is === "refused") throw conflict(`${this.name}: ${response.reason}`);
    return response;
  }

  #connected(): Promise<Channel> {
    this.#channel ??= this.#dial();
    return this.#channel;
  }

  async #dial(): Promise<Channel> {
    const forget = (): void => {
      this.#channel = null;
    };
    const { network, clock, keepalive } = this.#incarnation;
    try {
      const channel = await networkDialler(
        { host: this.name, port: DATABASE_PORT },
        { network, clock, keepalive },
      ).dial(DIAL_TIMEOUT_MS);
      channel.onLost(forget);
      return channel;
    } catch (error) {
      forget();
      const message = `${this.name} can't be reached`;
      throw new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, message, { cause: error, mayHaveArrived: false });
    }
  }
}

function recordsOf(response: DatabaseResponse): ReadonlyMap<string, string> {
  return new Map(response.is === "records" ? response.records : []);
}

function conflict(message: string): QuorateError {
  return new QuorateError("CONFLICT", GrpcStatus.aborted, message, { retryable: true });
}
