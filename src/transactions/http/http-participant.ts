/**
 * The coordinator's side of a service that participates over HTTP. `participant-handler.ts` is the service's side, and
 * `service-client.ts` signs and retries the requests.
 */

import { fetchWithFallback } from "../../client/connection/fetch-protocol.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode, operationOf } from "../../client/context/operation-context.ts";
import type { Affinity } from "../../client/placement/balance/affinity.ts";
import { checkOptions, invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import { stringifyExact } from "../../shared/arguments/json.ts";
import { outerDate } from "../../shared/arguments/outer-date.ts";
import * as is from "../../shared/arguments/rules.ts";
import { PreparedBranches } from "../databases/missing-branches.ts";
import { participantName } from "../names.ts";
import type {
  Branch,
  BranchStatus,
  Participant,
  PreparedVote,
  TransactionName,
  TransactionRecords,
} from "../participant.ts";
import { AbandonedCalls } from "./abandoned-calls.ts";
import { abandonedCallRemains, badResponse, branchEnded, cancelledCommit, unknownCommit } from "./errors.ts";
import { HttpRecords } from "./http-records.ts";
import type { ServiceHandle, ServiceOperations, ServiceWork } from "./operations.ts";
import { type Fields, ServiceClient, type ServiceRequest } from "./service-client.ts";
import { type HttpSecrets, Signatures, validSecrets } from "./signature.ts";
import {
  abandonedBytes,
  encodeBody,
  HEADERS,
  IN_DOUBT_PATH,
  isTransactionName,
  MAX_BYTES,
  type Operation,
  pathOf,
  RECORDS_PATH,
  resultOfCall,
  TOKEN_BYTES,
} from "./wire.ts";

/** Options of `httpParticipant`. */
export interface HttpParticipantOptions {
  /** Secrets shared with the service. The first one signs requests. */
  readonly secret: HttpSecrets;
  /** The `fetch` implementation; default: the global `fetch`. A `serviceFetch` keeps each branch on one instance. */
  readonly fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /** Timeout in ms, including retries, for calls that do not set their own; default 30 s. */
  readonly timeoutMs?: number;
  /** Timeout of each attempt, in ms; default 10 s. */
  readonly attemptTimeoutMs?: number;
  /** Maximum size of a message body, in bytes; default 1 MiB. */
  readonly maxBytes?: number;
  /** Returns the time in Unix milliseconds; default: the system clock. */
  readonly now?: () => number;
}

const PARTICIPANT: Spec<HttpParticipantOptions> = {
  secret: required(validSecrets),
  fetch: is.callback,
  timeoutMs: is.positiveLimit,
  attemptTimeoutMs: is.positiveLimit,
  maxBytes: is.positiveLimit,
  now: is.callback,
};

/** Calls an HTTP service in a distributed transaction. Returned by `tx.on(service)`. */
export interface HttpHandle {
  /**
   * Runs an operation in the service as part of the transaction.
   *
   * A call that times out, is aborted or loses its response is abandoned, and the service undoes it. The service cannot
   * confirm that if another call has run in the branch since; if it does not implement the undo, its participant has no
   * `undo` in its savepoints, or the storage engine has no savepoints; if the undo fails or its confirmation is lost;
   * or if more than 100 calls were abandoned since the last successful one.
   * @param path the operation's name, defined by the service
   * @param body must be JSON-serializable
   * @returns the service's response, decoded from JSON and not validated
   */
  call<T = unknown>(path: string, body?: unknown, options?: CallOptions): Promise<T>;
}

const TIMEOUT_MS = 30_000;
const ATTEMPT_TIMEOUT_MS = 10_000;
/** How long the instance of a prepared branch has to respond before another is asked, beyond twice the time of its vote. */
const FAILOVER_MS = 1_000;
/** Bounds the affinities of prepared branches, which remain if another process finishes the transaction. */
const MAX_AFFINITIES = 10_000;

/** A branch that this process has begun. */
interface RemoteBranch {
  readonly transaction: TransactionName;
  /** Undefined if the service has no branch tokens. */
  readonly token: string | undefined;
  readonly affinity: Affinity;
  readonly abandoned: AbandonedCalls;
}

interface OperationDetails
  extends Pick<ServiceRequest, "headers" | "affinity" | "extraBytes" | "onAttempt" | "onRefusal"> {
  /** The idempotency key within the transaction; default: the operation. */
  readonly key?: string;
  readonly content?: Fields;
}

/**
 * Creates a participant whose calls are checked against the type of a service's `serviceOperations`.
 *
 * @typeParam Service the type of that value. It must be given, or the calls are untyped.
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const stock = httpParticipant<typeof stockOperations>("stock", "https://stock.internal/quorate", { secret });
 * ```
 */
export function httpParticipant<Service extends ServiceWork<never, ServiceOperations> = never>(
  name: [Service] extends [never] ? never : string,
  url: string | URL,
  options: HttpParticipantOptions,
): Participant<ServiceHandle<Service>>;
/**
 * Creates a transaction participant for an HTTP service that runs `participantHandler`. Without a type argument, its
 * handle is an `HttpHandle`.
 *
 * @param name must match the name of the service's own participant
 * @param url base URL of the service's handler
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const stock = httpParticipant("stock", "https://stock.internal/quorate", { secret: process.env.STOCK_SECRET });
 * await q.transaction(async (tx) => {
 *   await tx.on(stock).call("reserve", { item: "book", count: 1 });
 * });
 * ```
 */
export function httpParticipant(
  name: string,
  url: string | URL,
  options: HttpParticipantOptions,
): Participant<HttpHandle>;
export function httpParticipant(name: string, url: string | URL, options: HttpParticipantOptions): Participant<object> {
  participantName(name, "httpParticipant", "name");
  options = checkOptions("httpParticipant", options, PARTICIPANT);
  return new HttpParticipant(name, url instanceof URL ? url.href : is.text(url, "httpParticipant", "url"), options);
}

class HttpParticipant implements Participant<HttpHandle> {
  readonly name: string;
  readonly records: TransactionRecords;
  readonly #client: ServiceClient;
  readonly #maxBytes: number;
  /** Any instance can finish a prepared branch. Its own is tried first, because it may still hold the database session. */
  readonly #affinities = new Map<unknown, Affinity>();
  readonly #losses = new PreparedBranches<string>();

  constructor(name: string, url: string, options: HttpParticipantOptions) {
    this.name = name;
    this.#maxBytes = options.maxBytes ?? MAX_BYTES;
    this.#client = new ServiceClient(name, url, new Signatures(options.secret), {
      // The client repeats requests itself, because a branch counts the attempts that may have run.
      fetch:
        options.fetch ??
        fetchWithFallback({ isExpected: ({ headers }) => headers.has(HEADERS.signature), repeats: false }),
      timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
      attemptTimeoutMs: options.attemptTimeoutMs ?? ATTEMPT_TIMEOUT_MS,
      maxBytes: this.#maxBytes,
      now: options.now ?? outerDate(Date).now,
    });
    this.records = new HttpRecords(name, async (operation, content, call) => {
      const path = RECORDS_PATH + operation;
      const request = {
        path,
        idempotencyKey: `records/${crypto.randomUUID()}`,
        body: encodeBody(content),
        description: `${name}: ${path}`,
        affinity: this.#affinities.get(content["transaction"]),
      };
      return await this.#client.send(request, call);
    });
  }

  get handleMethods(): readonly string[] {
    return ["call"];
  }

  async begin(transaction: TransactionName, call: CallOptions): Promise<Branch<HttpHandle>> {
    const affinity: Affinity = {};
    // Only a coordinator's options carry the transaction. Another caller's `timeoutMs` may be that of this request.
    const operation = operationOf(call);
    const headers = (): Record<string, string> => {
      const remainingMs = Math.ceil(operation?.remainingMs ?? Number.POSITIVE_INFINITY);
      const timeout = Number.isSafeInteger(remainingMs) ? { [HEADERS.transactionTimeoutMs]: String(remainingMs) } : {};
      return { [HEADERS.branchTokens]: "1", ...timeout };
    };
    const { branchToken, undoesCalls } = await this.#send(transaction, "begin", call, { affinity, headers });
    const token = typeof branchToken === "string" ? branchToken : undefined;
    const branch = { transaction, affinity, token, abandoned: new AbandonedCalls(undoesCalls === true) };
    let calls = 0;
    return {
      handle: {
        call: async <T>(path: string, body?: unknown, options: CallOptions = {}): Promise<T> => {
          is.string(path, "participant.call", "path");
          const taken: unknown = JSON.parse(stringifyExact(body ?? null, "participant.call", "body"));
          options = checkOptions("participant.call", options, is.CALL);
          const response = await this.#call(branch, ++calls, { path, body: taken }, options);
          return resultOfCall(response, `${this.name}: the result of ${path}`) as T;
        },
      },
      needsVote: () => branch.abandoned.unconfirmed !== undefined,
      prepare: (options) => this.#prepare(branch, options),
      commitAlone: (options) => this.#commitAlone(branch, options),
      rollback: async (options) => {
        // An unreachable service rolls the branch back itself after its idle timeout.
        await this.#send(transaction, "rollback", options, { affinity }).catch(() => undefined);
      },
    };
  }

  async commit(transaction: TransactionName, call: CallOptions): Promise<void> {
    const { lost } = await this.#send(transaction, "commit", call);
    if (typeof lost === "string") this.#losses.add(transaction, lost);
    this.#affinities.delete(transaction);
  }

  lossOf(transaction: TransactionName): string | undefined {
    return this.#losses.get(transaction);
  }

  async abort(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.#send(transaction, "abort", call);
    this.#affinities.delete(transaction);
  }

  async status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus> {
    const { status } = await this.#send(transaction, "status", call);
    if (status === "prepared" || status === "committed" || status === "aborted" || status === "unknown") return status;
    throw badResponse(this.name, `the invalid status ${JSON.stringify(status)}`);
  }

  async inDoubt(call: CallOptions): Promise<readonly TransactionName[]> {
    const idempotencyKey = `in-doubt/${crypto.randomUUID()}`;
    const request = {
      path: IN_DOUBT_PATH,
      idempotencyKey,
      body: encodeBody({}),
      description: `${this.name}: in-doubt`,
    };
    const { transactions } = await this.#client.send(request, call);
    if (!Array.isArray(transactions) || !transactions.every((name) => isTransactionName(name))) {
      throw badResponse(this.name, `the invalid transaction list ${JSON.stringify(transactions)}`);
    }
    return transactions;
  }

  async #call(
    branch: RemoteBranch,
    number: number,
    content: { readonly path: string; readonly body: unknown },
    call: CallOptions,
  ): Promise<Fields> {
    const { hooks, mayHaveRun } = trackDelivery(branch);
    try {
      return await this.#sendInBranch(branch, "call", call, { key: `call/${number}`, content, ...hooks });
    } catch (error) {
      if (mayHaveRun()) branch.abandoned.add(number, content.path);
      throw error;
    }
  }

  async #prepare(branch: RemoteBranch, call: CallOptions): Promise<PreparedVote> {
    const { transaction, affinity } = branch;
    const startedAt = performance.now();
    if (affinity.instance !== undefined) this.#affinities.set(transaction, affinity);
    if (this.#affinities.size > MAX_AFFINITIES) this.#affinities.delete(this.#affinities.keys().next().value);
    try {
      const { vote } = await this.#sendInBranch(branch, "prepare", call);
      affinity.failoverMs = FAILOVER_MS + 2 * (performance.now() - startedAt);
      if (vote === "readOnly") this.#affinities.delete(transaction);
      else if (vote !== "yes") throw badResponse(this.name, `the invalid vote ${JSON.stringify(vote)}`);
      else this.#refuseAbandonedCall(branch);
      return vote;
    } finally {
      // A branch whose vote did not arrive may be prepared too.
      affinity.failoverMs ??= FAILOVER_MS;
    }
  }

  async #commitAlone(branch: RemoteBranch, call: CallOptions): Promise<void> {
    this.#refuseAbandonedCall(branch);
    const { hooks, wasSent, mayHaveRun } = trackDelivery(branch);
    try {
      await this.#sendInBranch(branch, "commit-alone", call, hooks);
    } catch (error) {
      if (!wasSent() || !(mayHaveRun() || hasCode(error, "UNAVAILABLE", "UNAUTHENTICATED"))) throw error;
      const isCancelled = error === call.signal?.reason && !hasCode(error, "TIMEOUT");
      throw (isCancelled ? cancelledCommit : unknownCommit)(`${this.name} (${branch.transaction})`, error);
    }
  }

  #refuseAbandonedCall({ transaction, abandoned: { unconfirmed } }: RemoteBranch): void {
    if (unconfirmed !== undefined) throw abandonedCallRemains(this.name, transaction, unconfirmed);
  }

  /** Sends a request that only this branch may execute, and not another that a repeated `begin` has opened. */
  async #sendInBranch(
    { transaction, token, affinity, abandoned }: RemoteBranch,
    operation: Operation,
    call: CallOptions,
    details: OperationDetails = {},
  ): Promise<Fields> {
    const { numbers } = abandoned;
    const content = {
      ...details.content,
      branchToken: token,
      abandonedCalls: numbers.length > 0 ? numbers : undefined,
    };
    const extraBytes = abandonedBytes(numbers);
    const response = await this.#send(transaction, operation, call, { ...details, content, affinity, extraBytes });
    // During an upgrade, the request can reach an instance that ignores tokens.
    if (token !== undefined && response["branchToken"] !== token) throw branchEnded(transaction);
    abandoned.settle(numbers, response);
    return response;
  }

  #send(
    transaction: TransactionName,
    operation: Operation,
    call: CallOptions,
    { key = operation, content = {}, affinity = this.#affinities.get(transaction), ...rest }: OperationDetails = {},
  ): Promise<Fields> {
    if (!isTransactionName(transaction)) {
      throw invalidArgument(`invalid transaction name ${JSON.stringify(transaction)}: use 1 to 60 of a-z, 0-9 and -`);
    }
    const body = encodeBody(content);
    const bytes = body.length - (content["branchToken"] === undefined ? 0 : TOKEN_BYTES) - (rest.extraBytes ?? 0);
    if (bytes > this.#maxBytes)
      throw invalidArgument(`a message to ${this.name} has ${bytes} bytes: send at most ${this.#maxBytes}`);
    const idempotencyKey = `${transaction}/${key}`;
    const description = `${this.name}: ${operation} of ${transaction}`;
    const path = pathOf(transaction, operation);
    return this.#client.send({ path, idempotencyKey, body, description, affinity, ...rest }, call);
  }
}

interface Delivery {
  readonly hooks: Pick<OperationDetails, "onAttempt" | "onRefusal">;
  readonly wasSent: () => boolean;
  /** Whether a request that has failed may have succeeded in the branch. */
  readonly mayHaveRun: () => boolean;
}

/**
 * Once a request has been sent, only an error from the branch's own instance proves that it has failed, because a proxy may
 * have sent it to several. Without a token, all that is known is whether this client has repeated it.
 */
function trackDelivery({ token }: RemoteBranch): Delivery {
  let attempts = 0;
  let isRefused = false;
  const onRefusal = ({ branchToken, code }: Fields): void => {
    isRefused = token === undefined ? code !== "BRANCH_OVER" || attempts === 1 : branchToken === token;
  };
  return {
    hooks: { onAttempt: () => attempts++, onRefusal },
    wasSent: () => attempts > 0,
    mayHaveRun: () => attempts > 0 && !isRefused,
  };
}
