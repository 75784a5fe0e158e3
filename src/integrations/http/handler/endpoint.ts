/**
 * Delivers tasks to an endpoint, and decides whether a failure costs an attempt.
 *
 * A proxy gives the same response for a service that was down and for one that the request has crashed. So a HEAD request
 * precedes each task. If it fails, the task is not sent, and keeps its attempt. If the task's own request then breaks, the
 * task may have run, and that counts. So `attempts` bounds the runs, and an outage affects only the requests in flight.
 *
 * The worker decides when to try again after an `UnavailableError`, and whether refusals amount to an outage.
 */
import {
  ambiguouslyUnavailable,
  type Refusal,
  UNAVAILABLE_AFFECTS,
  UNAVAILABLE_CODE,
  UnavailableError,
} from "../../../client/context/unavailable.ts";
import { warn } from "../../../shared/arguments/warning.ts";
import type { Signatures } from "../../../transactions/http/signature.ts";
import { HEADERS, MAX_BYTES } from "../../../transactions/http/wire.ts";
import { Cooldown, MAX_COOLDOWN_MS } from "./cooldown.ts";
import { type Exchange, exchange, type Limits } from "./exchange.ts";
import type { HttpHandlerOptions } from "./options.ts";
import { type Failure, failure, outcomeOf, type ResponseOutcome, retryAfterMs } from "./outcome.ts";
import { Probe } from "./probe.ts";
import { type Route, routeTo } from "./route.ts";
import { type SignedTask, signedHeaders } from "./signed-headers.ts";

export interface TaskRequest extends SignedTask {
  readonly id: string;
  readonly signal: AbortSignal;
  readonly limitKey: string | null;
}

const DEFAULT_TIMEOUT_MS = 30_000;
/** How long an interrupted task runs apart from the others that were interrupted. */
const ISOLATION_MS = 5_000;
const ISOLATION_RETRY_MS = 200;
const SNOOZE_MS = 10_000;
/** A task loses an attempt if it is refused this often while the endpoint serves other tasks. */
const MAX_REFUSALS = 3;
/** The repetitions of such tasks are this far apart, if there are too many for the worker's longest backoff. */
const REPETITION_GAP_MS = 100;
const MIN_SPREAD_MS = 30_000;
const MAX_SPREAD_MS = 600_000;
const MAX_SUSPECTS = 10_000;
const WARNING_INTERVAL_MS = 60_000;
const GATEWAY_ERRORS = [502, 503, 504];

/** A task whose last request has failed, possibly because of the task. */
type Suspect =
  { readonly kind: "interrupted" } | { readonly kind: "refused"; readonly count: number; readonly served: number };

export class Endpoint {
  /** The URL without its credentials and query. It is for operators, so keep it out of a failure's message. */
  readonly name: string;
  readonly #route: Route;
  readonly #signatures: Signatures;
  readonly #signedPath: string;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #limits: Limits;
  readonly #gatewayStatuses: ReadonlySet<number>;
  readonly #outageStatuses: ReadonlySet<number>;
  readonly #probe: Probe;
  readonly #suspects = new Map<string, Suspect>();
  #isolated: { readonly request: TaskRequest; readonly until: number } | null = null;
  /** An outage that the worker has not seen, because its task failed or was delayed. The next task reports it. */
  readonly #cooldown = new Cooldown();
  readonly #onOutage: HttpHandlerOptions["onOutage"];
  #served = 0;
  #lastRepetitionAt = 0;
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(url: URL, signatures: Signatures, options: HttpHandlerOptions) {
    const {
      timeoutMs = DEFAULT_TIMEOUT_MS,
      maxResponseBytes = MAX_BYTES,
      headers = {},
      gatewayStatuses = [],
    } = options;
    this.name = url.origin + url.pathname;
    this.#route = routeTo(url, options.proxy);
    this.#onOutage = options.onOutage;
    this.#signatures = signatures;
    this.#signedPath = options.signedPath ?? url.pathname + url.search;
    this.#headers = headers;
    this.#limits = { timeoutMs, maxResponseBytes };
    this.#gatewayStatuses = new Set([...GATEWAY_ERRORS, ...gatewayStatuses]);
    this.#outageStatuses = new Set(options.outageStatuses);
    this.#probe = new Probe({
      mode: options.probe ?? "auto",
      maxPauseMs: timeoutMs / 2,
      send: () => exchange(this.#route, { method: "HEAD", headers }, this.#limits),
      meansDown: (status) => this.#gatewayStatuses.has(status) || this.#outageStatuses.has(status),
    });
  }

  /** @throws UnavailableError if the task has not run, and keeps its attempt */
  async deliver(request: TaskRequest): Promise<ResponseOutcome> {
    const hold = this.#cooldown.holdOf(request.limitKey);
    if (hold !== null) return this.#unavailable(hold.problem, hold.ms, hold.isOnlyForKey ? "key" : "endpoint");
    this.#admit(request);
    try {
      const failed = await this.#probe.check(request.id);
      if (failed?.kind === "reply")
        return this.#outage(`a HEAD request got status ${failed.status}`, failed.retryAfter);
      if (failed !== null) return this.#outage(`a HEAD request failed (${failed.problem})`);
      const result = await this.#post(request);
      this.#probe.observe(result, request.id);
      return this.#classify(request, result);
    } finally {
      if (this.#isolated?.request === request) this.#isolated = null;
    }
  }

  #admit(request: TaskRequest): void {
    const now = performance.now();
    // Tasks that were interrupted together retry one by one. Otherwise the one that crashes the endpoint would fail them all.
    if (this.#suspects.get(request.id)?.kind !== "interrupted") return;
    if (now < (this.#isolated?.until ?? 0))
      throw this.#busy("it is running another interrupted task", ISOLATION_RETRY_MS);
    this.#isolated = { request, until: now + ISOLATION_MS };
  }

  async #post(request: TaskRequest): Promise<Exchange> {
    const { body, signal } = request;
    const headers = {
      ...this.#headers,
      "content-type": "application/json",
      "accept-encoding": "identity",
      ...(await signedHeaders(this.#signatures, this.#signedPath, request)),
      [HEADERS.timeoutMs]: String(this.#limits.timeoutMs),
    };
    return await exchange(this.#route, { method: "POST", headers, body, signal }, this.#limits);
  }

  #classify(request: TaskRequest, result: Exchange): ResponseOutcome {
    const { id, limitKey } = request;
    if (result.kind === "unsent") return this.#outage(result.problem);
    if (result.kind === "timeout") {
      this.#suspect(id, { kind: "interrupted" });
      return failure(`the endpoint gave ${result.problem}: raise timeoutMs, or respond with 202 and call back`, true);
    }
    if (result.kind !== "reply") return this.#interrupted(request, result.problem);
    const { status, retryAfter } = result;
    const problem = `status ${status}`;
    if (this.#outageStatuses.has(status)) return this.#outage(problem, retryAfter);
    if (status === 503 && retryAfter !== undefined) {
      const requestedMs = retryAfterMs(retryAfter);
      const cooldownMs = this.#coolDown(limitKey, problem, requestedMs);
      if (this.#onOutage === "fail") return notRun(problem);
      // The task may be the cause, so another one should be the first after the cooldown.
      throw this.#busy(problem, Math.max(requestedMs, 2 * cooldownMs));
    }
    if (this.#gatewayStatuses.has(status)) return this.#interrupted(request, problem);
    const remedy = remedyFor(status);
    if (remedy !== null) return this.#refused(id, `${problem}; ${remedy}`);
    this.#served += 1;
    this.#suspects.delete(id);
    this.#cooldown.onSuccess(limitKey);
    if (status === 429 && this.#onOutage === "fail") return notRun(problem);
    if (status === 429) throw this.#busy(problem, retryAfterMs(retryAfter));
    return outcomeOf(result, this.#limits.maxResponseBytes);
  }

  #interrupted({ id, limitKey }: TaskRequest, problem: string): Failure {
    this.#suspect(id, { kind: "interrupted" });
    this.#coolDown(limitKey, problem);
    return failure(`the endpoint failed during the request, so the task may have run: ${problem}`, true);
  }

  #refused(id: string, problem: string): Failure {
    if (this.#onOutage === "fail") {
      this.#warn(`refuses them: ${problem}`);
      return notRun(problem);
    }
    const last = this.#suspects.get(id);
    const count = last?.kind === "refused" ? last.count + Number(last.served < this.#served) : 1;
    if (count < MAX_REFUSALS) {
      this.#suspect(id, { kind: "refused", count, served: this.#served });
      this.#warn(`refuses them: ${problem}`);
      const delayMs = count > 1 ? this.#spreadRepetition() : undefined;
      throw withCode("ENDPOINT_DOWN", ambiguouslyUnavailable(`${this.name} refuses the task: ${problem}`, delayMs));
    }
    this.#suspects.delete(id);
    return failure(`the endpoint serves other tasks, but keeps refusing this one: ${problem}`, true);
  }

  /** Keeps thousands of refused tasks from occupying the worker. Returns undefined if the worker's backoff will do. */
  #spreadRepetition(): number | undefined {
    const now = performance.now();
    const delayMs = Math.min(Math.max(0, this.#lastRepetitionAt - now) + REPETITION_GAP_MS, MAX_SPREAD_MS);
    this.#lastRepetitionAt = now + delayMs;
    return delayMs > MIN_SPREAD_MS ? Math.ceil(delayMs) : undefined;
  }

  #suspect(id: string, suspect: Suspect): void {
    this.#suspects.set(id, suspect);
    const [oldest = id] = this.#suspects.keys();
    if (this.#suspects.size > MAX_SUSPECTS) this.#suspects.delete(oldest);
  }

  #coolDown(limitKey: string | null, problem: string, requestedMs = 0): number {
    this.#warn(`is unavailable: ${problem}`);
    return this.#cooldown.onFailure(limitKey, problem, requestedMs);
  }

  #outage(problem: string, retryAfter?: string): Failure {
    this.#warn(`is unavailable: ${problem}`);
    const delayMs = retryAfter === undefined ? undefined : Math.min(retryAfterMs(retryAfter), MAX_COOLDOWN_MS);
    return this.#unavailable(problem, delayMs, "endpoint");
  }

  #busy(problem: string, delayMs: number): UnavailableError {
    const options = { scope: "task", retryAfterMs: delayMs } as const;
    return withCode("ENDPOINT_BUSY", new UnavailableError(`${this.name} is busy: ${problem}`, options));
  }

  /** @throws UnavailableError unless `onOutage` is `"fail"` */
  #unavailable(problem: string, delayMs: number | undefined, affects: Refusal["affects"]): Failure {
    // The problem can name the endpoint's address, so only the warning has it.
    if (this.#onOutage === "fail") return notRun("the worker's warning QUORATE_ENDPOINT_DOWN has the reason");
    const reason = `${this.name} is unavailable: ${problem}`;
    if (this.#onOutage === "snooze")
      throw withCode("ENDPOINT_DOWN", new UnavailableError(reason, { scope: "task", retryAfterMs: SNOOZE_MS }));
    const error = new UnavailableError(reason, { retryAfterMs: delayMs });
    throw withCode("ENDPOINT_DOWN", Object.defineProperty(error, UNAVAILABLE_AFFECTS, { value: affects }));
  }

  #warn(problem: string): void {
    if (performance.now() - this.#warnedAt < WARNING_INTERVAL_MS) return;
    this.#warnedAt = performance.now();
    const effect = this.#onOutage === "fail" ? "calls are failing" : "tasks are waiting";
    warn(`httpHandler: ${effect}, because ${this.name} ${problem}`, "QUORATE_ENDPOINT_DOWN");
  }
}

function notRun(problem: string): Failure {
  return {
    ...failure(`the endpoint is unavailable, and has not run the request: ${problem}`, true),
    code: "ENDPOINT_DOWN",
  };
}

/** The code appears in the task's status and in metrics. */
function withCode(value: "ENDPOINT_DOWN" | "ENDPOINT_BUSY", error: UnavailableError): UnavailableError {
  return Object.defineProperty(error, UNAVAILABLE_CODE, { value });
}

/** Returns null unless the status indicates a wrong configuration, which would fail every task. */
function remedyFor(status: number): string | null {
  if (status >= 300 && status < 400) return "redirects are not followed, so give the final URL";
  if (status === 407) return "give the proxy's user and password in the option proxy";
  if (status === 401 || status === 403)
    return "check the secrets and the clocks of both sides, and set signedPath if a proxy changes the path";
  return status === 404 || status === 405 || status === 421 ? "check the URL" : null;
}
