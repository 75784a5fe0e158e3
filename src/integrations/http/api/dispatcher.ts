/**
 * Serves a request within the API's limits:
 *
 *     match ─▶ authorize ─▶ find the type ─▶ read and check the body ─▶ route
 *
 * An unauthorized caller therefore cannot learn which types exist, or have a body buffered.
 */
import { describe } from "../../../shared/arguments/describe.ts";
import { type Authorizer, authorizerOf, refuseForgery } from "./authorize.ts";
import { readBody } from "./body.ts";
import { ApiError, callOption, ErrorFilter, unavailable } from "./errors.ts";
import { checkParameters, matchRoute, methodNotAllowed, parseQuery, withExactValues } from "./match.ts";
import { openApiDocument } from "./openapi.ts";
import type { Settings, TaskApiAccess, TaskApiSubmitOptions } from "./options.ts";
import { reconnectReply } from "./reconnect.ts";
import { type Incoming, jsonReply, type Reply, type Wait } from "./route.ts";
import { ROUTES } from "./routes.ts";
import { checkShape } from "./shapes.ts";

/** A submission cannot be aborted, so during an outage it outlasts its request. This bounds how many do. */
const MAX_ABANDONED_CALLS = 1_000;

export class Dispatcher {
  readonly #settings: Settings;
  readonly #authorize: Authorizer;
  readonly #errors = new ErrorFilter();
  readonly #waits = new Set<Wait>();
  readonly #replies = new Set<Promise<Reply>>();
  #abandoned = 0;
  #isClosed = false;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#authorize = authorizerOf(settings.authorize);
  }

  /** Never rejects. */
  respond(incoming: Incoming): Promise<Reply> {
    const reply = this.#withinTimeLimit(incoming).catch((thrown: unknown) => {
      const error = this.#errors.expose(thrown);
      return reconnectReply(incoming, error) ?? jsonReply(error.status, { error }, error.headers);
    });
    this.#replies.add(reply);
    return reply.finally(() => this.#replies.delete(reply));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const wait of this.#waits) wait[Symbol.dispose]();
    await Promise.all(this.#replies);
  }

  async #withinTimeLimit(incoming: Incoming): Promise<Reply> {
    if (this.#isClosed) throw unavailable("the server is shutting down");
    if (this.#abandoned >= MAX_ABANDONED_CALLS) throw unavailable("the store is unavailable");
    const { timeoutMs } = this.#settings;
    const [controller, ended] = [new AbortController(), Promise.withResolvers<never>()];
    const end = (error: ApiError): void => {
      ended.reject(error);
      controller.abort(error);
    };
    const onDisconnect = (): void => end(unavailable("the caller has disconnected"));
    const onTimeout = (): void => {
      this.#errors.warn(`authorize, the caller's upload or the store took more than ${timeoutMs} ms (timeoutMs)`);
      end(unavailable("the call timed out"));
    };
    let timer = setTimeout(onTimeout, timeoutMs);
    const openWait = (ms: number): Wait => {
      controller.signal.throwIfAborted();
      clearTimeout(timer);
      timer = setTimeout(onTimeout, timeoutMs + ms);
      return this.#openWait(incoming);
    };
    incoming.signal.addEventListener("abort", onDisconnect);
    if (incoming.signal.aborted) onDisconnect();
    try {
      return await Promise.race([ended.promise, this.#dispatch(incoming, controller.signal, openWait)]);
    } finally {
      clearTimeout(timer);
      incoming.signal.removeEventListener("abort", onDisconnect);
    }
  }

  async #dispatch(incoming: Incoming, signal: AbortSignal, openWait: (ms: number) => Wait): Promise<Reply> {
    const [{ method, url, headers, request, frameworkRequest }, settings] = [incoming, this.#settings];
    const [path = ""] = url.split("?", 1);
    if (path === "/openapi.json") {
      if (method !== "GET") throw methodNotAllowed("GET");
      return jsonReply(200, openApiDocument(settings));
    }
    const [route, inPath] = matchRoute(ROUTES, method, path);
    const parameters = withExactValues(route, inPath, url.slice(path.length), settings.idsInQuery);
    const { access } = route;
    const target = {
      ...parameters,
      headers,
      request,
      frameworkRequest,
      query: new URLSearchParams(url.slice(path.length)),
    };
    refuseForgery(method, headers);
    await (typeof access === "function" ? access(target, settings) : this.#authorize({ ...target, operation: access }));
    const type = settings.types.get(target.type);
    if (type === undefined)
      throw new ApiError(404, "NOT_FOUND", `the task type ${describe(target.type)} is not served here: check its name`);
    checkParameters(parameters, path);
    const [handle, query] = [type.handle(target.id).lenient(), parseQuery(route, url.slice(path.length))];
    const body = route.body && (await readBody(incoming, settings.maxBodyBytes, signal));
    if (route.body !== undefined) checkShape(route.body, body, "body");
    const allowSubmit = async (requested: TaskApiSubmitOptions): Promise<TaskApiSubmitOptions> => {
      const submitting: TaskApiAccess = { ...target, operation: "submit" };
      if (access !== "submit") await this.#authorize(submitting);
      const options = await callOption("submitOptions", () => settings.submitOptions(requested, submitting));
      if (Object(options) !== options) throw new Error(`submitOptions returned ${describe(options)}: return an object`);
      signal.throwIfAborted();
      return options;
    };
    const [name, errors] = [target.name ?? "", this.#errors];
    signal.throwIfAborted();
    const call = { type, handle, name, headers, query, body, signal, settings, errors, allowSubmit, openWait };
    const serving = route.serve(call);
    signal.addEventListener("abort", () => {
      this.#abandoned++;
      void Promise.allSettled([serving]).then(() => this.#abandoned--);
    });
    return await serving;
  }

  #openWait(incoming: Incoming): Wait {
    const { maxWaits } = this.#settings;
    if (this.#isClosed) throw unavailable("the server is shutting down");
    if (this.#waits.size >= maxWaits) {
      this.#errors.warn(`${maxWaits} waits and streams are open: raise maxWaits, or add servers`);
      throw new ApiError(429, "TOO_MANY_REQUESTS", `the server has ${maxWaits} open waits and streams: retry later`);
    }
    const controller = new AbortController();
    const end = (): void => {
      this.#waits.delete(wait);
      incoming.signal.removeEventListener("abort", end);
      controller.abort();
    };
    const wait = { signal: controller.signal, [Symbol.dispose]: end };
    this.#waits.add(wait);
    incoming.signal.addEventListener("abort", end);
    return wait;
  }
}
