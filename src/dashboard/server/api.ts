/** Executes API requests, and handles login, read-only mode, input validation and timeouts. */

import { setMaxListeners } from "node:events";
import { hasCode } from "../../errors.ts";
import { isUnauthenticated } from "../../incidents/context.ts";
import { describeTimeout } from "../../incidents/outage.ts";
import { inBackground } from "../../shared/arguments/background.ts";
import { checkOptions, required, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { AccessToken } from "./access-token.ts";
import { HttpError, type Incoming, jsonReply, type Reply, readJson } from "./http.ts";
import { Identity } from "./identity.ts";
import type { Input, SessionInfo } from "./protocol.ts";
import type { Context, Route } from "./route.ts";
import * as routes from "./routes/index.ts";
import { Sessions, sessionCookie, tokenOf } from "./sessions.ts";

type AnyRoute = Route<"query" | "action", object, unknown>;

const TIMEOUT_MS = { query: 10_000, action: 60_000 };
/** A timer can fire early by `performance.now()`. */
const TIMER_SLACK_MS = 100;
/** Limits concurrent logins, because each opens a connection and makes a member hash a password. */
const MAX_PENDING_LOGINS = 8;
const LOGIN: Spec<Input<"login">> = {
  name: required(is.nonEmptyText),
  password: required(is.secret(is.text, "a string")),
};

export const ROUTES: ReadonlyMap<string, AnyRoute> = new Map(
  Object.entries<unknown>(routes).filter((entry): entry is [string, AnyRoute] => "run" in Object(entry[1])),
);

export class Api {
  /** The identity used for requests without a session. */
  readonly #default: Identity;
  /** If it is set, only requests with this token may use `#default`. */
  readonly #accessToken: AccessToken | undefined;
  readonly #readOnly: boolean;
  readonly #keys: Context["keys"];
  readonly #sessions = new Sessions<Identity>();
  readonly #pendingLogins = new Set<Identity>();

  constructor(identity: Identity, readOnly: boolean, keys?: Context["keys"], accessToken?: AccessToken) {
    this.#accessToken = accessToken;
    this.#keys = keys;
    this.#default = identity;
    this.#readOnly = readOnly;
  }

  /** Executes the named API request. */
  async call(name: string, request: Incoming): Promise<Reply> {
    const body = await readJson(request);
    const token = tokenOf(request);
    switch (name) {
      case "session":
        return jsonReply(await this.#describe(await this.#identify(request)));
      case "login": {
        const identity = await this.#login(validateBody(name, body, LOGIN));
        void this.#sessions.end(token);
        const cookie = sessionCookie(request, this.#sessions.add(identity));
        return jsonReply(await this.#describe(identity), { "set-cookie": cookie });
      }
      case "logout":
        void this.#sessions.end(token);
        return jsonReply(null, { "set-cookie": sessionCookie(request, "") });
      default:
        return jsonReply(await this.#route(name, body, request));
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.#default, ...this.#pendingLogins].map((identity) => identity.close()));
    await this.#sessions.endAll();
  }

  async #route(name: string, body: unknown, request: Incoming): Promise<unknown> {
    const { signal: disconnected } = request;
    const route = ROUTES.get(name);
    if (route === undefined)
      throw new HttpError(404, "NOT_FOUND", `unknown route ${JSON.stringify(name)}: reload the page`);
    if (this.#readOnly && route.kind !== "query") {
      throw new HttpError(403, "PERMISSION_DENIED", `${name} is not allowed, because the dashboard is read-only`);
    }
    const identity = await this.#identify(request);
    if (identity === undefined)
      throw new HttpError(401, "UNAUTHENTICATED", "the cluster requires authentication: log in");
    const input = validateBody(name, body, route.input);
    const q = await identity.client();

    const timeoutMs = TIMEOUT_MS[route.kind];
    const deadline = performance.now() + timeoutMs - TIMER_SLACK_MS;
    const controller = new AbortController();
    const { signal } = controller;
    setMaxListeners(0, signal);
    const timedOut = (): HttpError => new HttpError(503, "TIMEOUT", describeTimeout(q, timeoutMs));
    let timeout: HttpError | undefined;
    const timer = setTimeout(() => {
      timeout = timedOut();
      controller.abort(timeout);
    }, timeoutMs);
    // Only a query is aborted when the browser disconnects. An action continues if the user closes the page.
    const abortQuery = (): void => {
      if (route.kind === "query") controller.abort();
    };
    if (disconnected.aborted) abortQuery();
    disconnected.addEventListener("abort", abortQuery);
    try {
      return await route.run(input, {
        q,
        call: route.kind === "query" ? inBackground({ signal, timeoutMs }) : { signal, timeoutMs },
        connection: identity.connection,
        keys: this.#keys,
      });
    } catch (error) {
      if (isUnauthenticated(error)) identity.markRefused();
      // The client's own timer can come first, and its message names the key that it was reading.
      if (route.kind === "query" && hasCode(error, "TIMEOUT") && performance.now() >= deadline) throw timedOut();
      throw timeout !== undefined && hasCode(error, "ABORTED") ? timeout : error;
    } finally {
      clearTimeout(timer);
      disconnected.removeEventListener("abort", abortQuery);
      // A query that has failed can leave parallel reads in flight.
      abortQuery();
    }
  }

  /** Returns undefined if the user must log in. */
  async #identify(request: Incoming): Promise<Identity | undefined> {
    const token = tokenOf(request);
    const own = this.#sessions.get(token);
    if (await own?.isAccepted()) return own;
    void this.#sessions.end(token);
    if (!(await this.#default.isAccepted())) return undefined;
    this.#accessToken?.check(request);
    return this.#default;
  }

  async #describe(identity: Identity | undefined): Promise<SessionInfo> {
    const user = identity === this.#default ? undefined : identity?.connection?.options.user;
    const writable = await identity?.writable();
    const loginRequired = identity === undefined;
    return { readOnly: this.#readOnly, user: user?.name ?? null, loginRequired, ...(writable && { writable }) };
  }

  async #login(user: Input<"login">): Promise<Identity> {
    // A cluster without authentication would accept any name and password.
    if (await this.#default.check())
      throw new HttpError(409, "FAILED_PRECONDITION", "no login is needed: reload the page");
    const { connection } = this.#default;
    if (connection === undefined) {
      throw new HttpError(409, "CONFIG", "login is unavailable: create the dashboard with endpoints instead of client");
    }
    if (this.#pendingLogins.size >= MAX_PENDING_LOGINS) {
      throw new HttpError(429, "TOO_MANY_REQUESTS", `${MAX_PENDING_LOGINS} logins are in progress: try again`);
    }
    const identity = new Identity({ ...connection, options: { ...connection.options, user } });
    this.#pendingLogins.add(identity);
    try {
      if (await identity.check()) return identity;
      throw new HttpError(401, "UNAUTHENTICATED", "wrong username or password");
    } catch (error) {
      await identity.close();
      throw error;
    } finally {
      this.#pendingLogins.delete(identity);
    }
  }
}

/**
 * Validates a request body. Unknown fields are rejected: ignoring one could widen a bulk action, and warning about it
 * would let a request write to the server's log.
 */
function validateBody<In extends object>(name: string, body: unknown, spec: Spec<In>): In {
  return checkOptions(name, body as In, { ...spec, [STRICT]: true });
}
