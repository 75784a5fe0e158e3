/**
 * The service's side of an HTTP participant. It is a Fetch API handler, so it runs on any server and on edge runtimes.
 *
 *     request ──▶ check size and path ──▶ check signature and age ──▶ deduplicate ──▶ the participant ──▶ signed response
 *
 * Guarantees: a request has no effect if it is unsigned, too old, or for a branch that has ended. A duplicate request
 * is executed once, and each copy gets a response.
 *
 * A `begin` that is replayed after a restart opens an empty branch with a new token, which no replayed request has.
 * For coordinators without tokens, a `begin` signed before the restart is rejected instead. The header that tells them
 * apart needs no signature: adding it makes the branch refuse requests without a token.
 */

import { shorten, storedResult } from "../../client/codec/partial-result.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { checkOptions, invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import { ClassRegistry } from "../../shared/arguments/classes.ts";
import { asContext } from "../../shared/arguments/context.ts";
import * as is from "../../shared/arguments/rules.ts";
import { warn } from "../../shared/arguments/warning.ts";
import { databaseErrorIn } from "../branch-errors.ts";
import { validParticipant } from "../names.ts";
import type { Participant, TransactionName } from "../participant.ts";
import { Branches, type BranchRequest } from "./branches.ts";
import { notFound, tooLarge, unauthenticated } from "./errors.ts";
import { type PlainRequest, type PlainResponse, toFetchHandler } from "./plain-handler.ts";
import { serveRecords } from "./record-routes.ts";
import type { Fields } from "./service-client.ts";
import { type HttpSecrets, type Signature, Signatures, validSecrets } from "./signature.ts";
import {
  abandonedBytes,
  decodeBody,
  encodeBody,
  errorResponse,
  HEADERS,
  IN_DOUBT_PATH,
  MAX_ABANDONED_BYTES,
  MAX_BYTES,
  parseAbandonedCalls,
  parseOperationPath,
  parseRecordOperationPath,
  readBodyBytes,
  TOKEN_BYTES,
  WINDOW_MS,
} from "./wire.ts";

/** An `HttpHandle.call` request, as the service receives it. */
export interface ServiceCall {
  /** The operation's name, defined by the service. */
  readonly path: string;
  /** The request body, decoded from JSON and not validated. */
  readonly body: unknown;
  readonly transaction: TransactionName;
  /** Idempotency key, the same for every retry of the call: `<transaction>/call/<number>`. */
  readonly key: string;
  /** Aborted if the branch is rolled back during the call. */
  readonly signal: AbortSignal;
}

/** Options of `participantHandler`. */
export interface ParticipantHandlerOptions<Handle> {
  /** Secrets shared with the coordinators. A signature made with any of them is accepted. */
  readonly secret: HttpSecrets;
  /**
   * Handles one call. The handle is valid only during the call, and the result is sent as JSON. If it throws, or the
   * coordinator stops waiting for it, its writes are undone. If they cannot be undone, the transaction aborts.
   */
  readonly work: (handle: Handle, call: ServiceCall) => unknown;
  /** The path at which the handler is mounted, such as `/quorate`; default: none. */
  readonly basePath?: string;
  /** Maximum age of a signed request, in ms; default one minute. */
  readonly windowMs?: number;
  /** An unprepared branch is rolled back after this many ms without a request; default one minute. */
  readonly idleMs?: number;
  /** Maximum number of branches that are open or prepared; default 1000. */
  readonly maxBranches?: number;
  /** Maximum size of a message body, in bytes; default 1 MiB. */
  readonly maxBytes?: number;
  /** Returns the time in Unix milliseconds; default: the system clock. */
  readonly now?: () => number;
}

const HANDLER: Spec<ParticipantHandlerOptions<unknown>> = {
  secret: required(validSecrets),
  work: required(is.callback),
  basePath: is.text,
  windowMs: is.positiveLimit,
  idleMs: is.positiveLimit,
  maxBranches: is.positiveLimit,
  maxBytes: is.positiveLimit,
  now: is.callback,
};

/** Handles HTTP requests from transaction coordinators. */
export interface ParticipantHandler {
  (request: Request): Promise<Response>;
  /**
   * Resolves when no unprepared branch is open, or with a warning after `timeoutMs` (default 20 s). The handler keeps
   * serving, and also accepts new branches, so first stop routing new transactions to this instance.
   * @throws the reason of `signal`, if that is aborted
   */
  drain(options?: CallOptions): Promise<void>;
  /** Rolls back all open branches that are not prepared. */
  close(): Promise<void>;
}

/** The timeout for a request that does not specify one. */
const TIMEOUT_MS = 30_000;
/** Leaves time for the rest of a shutdown within Kubernetes' default grace period of 30 s. */
const DRAIN_MS = 20_000;
const DEFAULT_IDLE_MS = 60_000;
const MAX_BRANCHES = 1_000;

/**
 * Creates the HTTP handler through which a service joins transactions. Clients call it with `httpParticipant`.
 *
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const handler = participantHandler(postgres("stock", pool), {
 *   secret: process.env.STOCK_SECRET,
 *   work: async (db, { path, body }) => await reserve(db, body),
 * });
 * http.createServer(nodeListener(handler)).listen(8080);
 * ```
 */
export function participantHandler<Handle>(
  participant: Participant<Handle>,
  options: ParticipantHandlerOptions<Handle>,
): ParticipantHandler {
  validParticipant(participant, "participantHandler", "participant");
  options = checkOptions("participantHandler", options, HANDLER);
  const service = new Service(participant, options);
  const handler = toFetchHandler((request) => service.handle(request));
  return Object.assign(handler, {
    drain: (call?: CallOptions) => service.drain(call),
    close: () => service.close(),
  });
}

/** A request whose signature and timestamp have been verified. */
interface VerifiedRequest {
  readonly path: string;
  readonly timestamp: number;
  readonly idempotencyKey: string;
  readonly body: Readonly<Record<string, unknown>>;
  readonly call: CallOptions;
  readonly usesTokens: boolean;
  readonly abandoned: readonly number[];
  /** The time until the transaction times out, if the coordinator has sent it. */
  readonly remainingMs: number | undefined;
}

class Service<Handle> {
  readonly #participant: Participant<Handle>;
  readonly #work: ParticipantHandlerOptions<Handle>["work"];
  readonly #signatures: Signatures;
  readonly #branches: Branches<Handle>;
  readonly #basePath: string;
  readonly #windowMs: number;
  readonly #maxBytes: number;
  readonly #now: () => number;
  readonly #startedAt: number;

  constructor(
    participant: Participant<Handle>,
    {
      secret,
      work,
      basePath = "",
      windowMs = WINDOW_MS,
      idleMs = DEFAULT_IDLE_MS,
      maxBranches = MAX_BRANCHES,
      maxBytes = MAX_BYTES,
      now = Date.now,
    }: ParticipantHandlerOptions<Handle>,
  ) {
    this.#participant = participant;
    this.#work = work;
    this.#signatures = new Signatures(secret);
    this.#basePath = basePath.replace(/\/+$/, "");
    this.#windowMs = windowMs;
    this.#maxBytes = maxBytes;
    this.#now = now;
    this.#startedAt = now();
    // A request's timestamp may be up to `windowMs` ahead of or behind this clock, so the request can be accepted for
    // twice that long.
    this.#branches = new Branches(participant, { idleMs, maxBranches, rememberMs: 2 * windowMs + idleMs });
  }

  async handle(request: PlainRequest): Promise<PlainResponse> {
    const signature: Signature = {
      keyId: request.headers.get(HEADERS.keyId) ?? "",
      hex: request.headers.get(HEADERS.signature) ?? "",
    };
    let isAuthenticated = false;
    // An error repeats the token only if this instance holds the branch. Another cannot know whether it has committed.
    let heldToken: unknown;
    let transaction: TransactionName = "";
    try {
      const maxBytes = this.#maxBytes + TOKEN_BYTES + MAX_ABANDONED_BYTES;
      const bytes = await readBodyBytes(request, "REQUEST", "a coordinator", maxBytes);
      const message = await this.#verifyRequest(request, signature, bytes, () => {
        isAuthenticated = true;
      });
      const { branchToken } = message.body;
      const route = parseOperationPath(message.path);
      transaction = route?.transaction ?? "";
      if (route !== null && this.#branches.holds(route.transaction, branchToken)) heldToken = branchToken;
      const response = await this.#execute(message);
      const undoneCalls =
        route !== null && message.abandoned.length > 0
          ? await this.#branches.undone(route.transaction, { token: branchToken, abandoned: message.abandoned })
          : undefined;
      return await this.#signedResponse(signature, 200, encodeBody({ branchToken, ...response, undoneCalls }));
    } catch (error) {
      const { status, body } = errorResponse(error);
      let bytes = encodeBody({ ...body, databaseError: databaseErrorIn(error, transaction), branchToken: heldToken });
      // The optional field must not turn the application's error into RESPONSE_TOO_LARGE.
      if (bytes.length > this.#maxBytes) bytes = encodeBody({ ...body, branchToken: heldToken });
      // Sign the error only if the request was authenticated.
      if (isAuthenticated) return await this.#signedResponse(signature, status, bytes);
      return { status, headers: { "content-type": "application/json" }, body: bytes };
    }
  }

  async drain(options: CallOptions = {}): Promise<void> {
    const { timeoutMs = DRAIN_MS, signal } = checkOptions("handler.drain", options, is.CALL);
    const open = await this.#branches.drain(timeoutMs, signal);
    if (open === 0) return;
    warn(
      `${this.#participant.name}: drain() ended after ${timeoutMs} ms with unprepared branches (${open}), whose transactions abort ` +
        "if this instance stops: stop routing new transactions to it first, or raise timeoutMs",
      "QUORATE_OPEN_BRANCHES",
    );
  }

  async close(): Promise<void> {
    await this.#branches.close({ timeoutMs: TIMEOUT_MS });
  }

  async #verifyRequest(
    request: PlainRequest,
    signature: Signature,
    bytes: Uint8Array,
    onAuthenticated: () => void,
  ): Promise<VerifiedRequest> {
    const { pathname, search } = new URL(request.url);
    if (!pathname.startsWith(`${this.#basePath}/`) || search !== "" || request.method !== "POST") {
      throw notFound(`${request.method} ${pathname}${search}`);
    }
    const path = pathname.slice(this.#basePath.length);
    const timestamp = Number(request.headers.get(HEADERS.timestamp) ?? Number.NaN);
    const idempotencyKey = request.headers.get(HEADERS.idempotencyKey) ?? "";
    const signed = { audience: this.#participant.name, path, timestamp, idempotencyKey, body: bytes };
    if (!Number.isSafeInteger(timestamp) || !(await this.#signatures.verifyRequest(signature, signed))) {
      throw unauthenticated(
        `the request is not signed for ${this.#participant.name} with a known secret (${HEADERS.keyId}: ${JSON.stringify(signature.keyId)}), or was modified in transit`,
      );
    }
    onAuthenticated();
    const now = this.#now();
    if (Math.abs(now - timestamp) > this.#windowMs) {
      throw unauthenticated(
        `the request timestamp is ${timestamp} and the service time is ${now}: the request was delayed, or the clocks differ by more than ${this.#windowMs} ms`,
      );
    }
    const body = decodeBody(bytes);
    if (typeof body !== "object" || body === null) throw invalidArgument("the request body is not a JSON object");
    const abandoned = parseAbandonedCalls((body as Fields)["abandonedCalls"]);
    if (bytes.length > this.#maxBytes + TOKEN_BYTES + abandonedBytes(abandoned))
      throw tooLarge("REQUEST", "a coordinator");
    const timeoutMs = Number(request.headers.get(HEADERS.timeoutMs) ?? TIMEOUT_MS);
    const remainingMs = request.headers.get(HEADERS.transactionTimeoutMs) ?? "";
    return {
      path,
      timestamp,
      idempotencyKey,
      body: body as Readonly<Record<string, unknown>>,
      // The request's signal is not used. If the sender disconnects, the work continues, and the sender's retry gets
      // the result.
      call: { timeoutMs: timeoutMs > 0 ? timeoutMs : TIMEOUT_MS },
      usesTokens: request.headers.get(HEADERS.branchTokens) !== null,
      abandoned,
      remainingMs: /^\d+$/.test(remainingMs) ? Number(remainingMs) : undefined,
    };
  }

  async #execute(request: VerifiedRequest): Promise<object> {
    const { path, timestamp, idempotencyKey, body, call, usesTokens, abandoned, remainingMs } = request;
    if (path === IN_DOUBT_PATH) return { transactions: await this.#participant.inDoubt(call) };
    const { records } = this.#participant;
    const recordOperation = parseRecordOperationPath(path);
    if (recordOperation !== null && records !== undefined) {
      return await serveRecords(records, recordOperation, body, Math.min(this.#maxBytes, MAX_BYTES) / 2, call);
    }
    const route = parseOperationPath(path);
    if (route === null) throw notFound(path);
    const { transaction, operation } = route;
    if (idempotencyKey !== `${transaction}/${operation}` && operation !== "call") {
      throw invalidArgument(
        `${HEADERS.idempotencyKey} is ${JSON.stringify(idempotencyKey)}: expected ${transaction}/${operation}`,
      );
    }
    const inBranch: BranchRequest = { ...call, token: body["branchToken"], abandoned };
    switch (operation) {
      case "begin":
        if (!usesTokens && timestamp < this.#startedAt) {
          throw unauthenticated(
            `the request timestamp ${timestamp} is from before the service was started (${this.#startedAt})`,
          );
        }
        return {
          branchToken: await this.#branches.begin(transaction, call, usesTokens, remainingMs),
          undoesCalls: true,
        };
      case "call":
        return await this.#call(transaction, idempotencyKey, body, inBranch);
      case "prepare":
        return { vote: await this.#branches.prepare(transaction, inBranch) };
      case "commit":
        await this.#branches.commit(transaction, call);
        return { lost: this.#participant.lossOf?.(transaction) };
      case "abort":
        await this.#branches.abort(transaction, call);
        return {};
      case "commit-alone":
        await this.#branches.commitAlone(transaction, inBranch);
        return {};
      case "rollback":
        await this.#branches.rollback(transaction, call);
        return {};
      case "status":
        return { status: await this.#branches.status(transaction, call) };
    }
  }

  async #call(
    transaction: TransactionName,
    key: string,
    body: Readonly<Record<string, unknown>>,
    call: BranchRequest,
  ): Promise<object> {
    if (!/^\/call\/[1-9]\d{0,8}$/.test(key.slice(transaction.length)) || !key.startsWith(transaction)) {
      throw invalidArgument(
        `${HEADERS.idempotencyKey} is ${JSON.stringify(key)}: expected ${transaction}/call/<number>`,
      );
    }
    const { path } = body;
    if (typeof path !== "string") throw invalidArgument(`path is ${JSON.stringify(path)}: expected a string`);
    return await this.#branches.call(transaction, key, call, async (handle, signal) => {
      const response = this.#responseTo(
        await this.#work(handle, asContext({ path, body: body["body"] ?? null, transaction, key, signal })),
      );
      // The coordinator would reject this response, so the call has to fail while it can still be undone.
      if (encodeBody(response).length > this.#maxBytes) throw tooLarge("RESPONSE", `the result of ${path}`);
      return response;
    });
  }

  #responseTo(result: unknown): object {
    const stored = storedResult(result ?? null, "participantHandler: the result", { isPlain: true });
    if (stored.notStored === undefined) return { body: stored.value };
    const { value, notStored } = shorten(
      stored,
      Math.min(this.#maxBytes, MAX_BYTES) / 2,
      stored.notStored,
      new ClassRegistry(),
    );
    return { body: value, notStored };
  }

  async #signedResponse(
    { keyId, hex }: Signature,
    status: number,
    body: Uint8Array<ArrayBuffer>,
  ): Promise<PlainResponse> {
    const signature = await this.#signatures.signResponse(keyId, { requestSignature: hex, status, body });
    return {
      body,
      status,
      headers: {
        "content-type": "application/json",
        [HEADERS.keyId]: signature.keyId,
        [HEADERS.signature]: signature.hex,
      },
    };
  }
}
