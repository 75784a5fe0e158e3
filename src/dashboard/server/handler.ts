import type { IncomingMessage, ServerResponse } from "node:http";
import { backendOfUrl } from "../../client/connection/backend-schemes.ts";
import { CONNECT_STORE } from "../../client/connection/connect-store.ts";
import { parseEndpoints } from "../../client/connection/grpc/endpoint.ts";
import type { ConnectStoreOptions, Quorate } from "../../index.ts";
import { type EncryptionKey, encrypted } from "../../integrations/encryption/index.ts";
import { checkOptions, invalidArgument, nested, rule, type Spec, STRICT } from "../../shared/arguments/check.ts";

import * as is from "../../shared/arguments/rules.ts";
import type { AccessToken } from "./access-token.ts";
import { Api } from "./api.ts";
import { fastifyPlugin } from "./fastify.ts";
import { errorReply, HttpError, type Incoming, type Reply } from "./http.ts";
import { Identity } from "./identity.ts";
import { fetchHandler, nodeListener, serveAt } from "./mount.ts";
import { checkHost, checkOrigin, parseHost } from "./origin.ts";
import { servePage } from "./page.ts";

/** Options for `createDashboard`. Set either `client` or `endpoints`. */
export interface DashboardOptions {
  /** A client from `start` or `connect`. Every visitor acts with its permissions. */
  readonly client?: Quorate;
  /** A Quorate or etcd cluster. If it has authentication enabled, visitors log in as its users. */
  readonly endpoints?: string | readonly string[];
  /** Connection settings for `endpoints`, such as `tls`. With `user`, every visitor acts as that user. */
  readonly connection?: Omit<ConnectStoreOptions, "signal">;
  /** Rejects all write operations; default false. */
  readonly readOnly?: boolean;
  /** The dashboard's DNS names, as `name` or `name:port`. `localhost` and IP addresses are always allowed. */
  readonly allowedHosts?: readonly string[];
  /** The prefix to remove from `request.url`. Not needed with Express or Fastify. */
  readonly basePath?: string;
  /** Keys as for `encrypted()`. Every visitor who may read an encrypted value then sees its content. The first key encrypts. */
  readonly encryptionKeys?: readonly EncryptionKey[] | undefined;
}

/** A request handler for `app.use(path, dashboard)` in Express, or for `http.createServer(dashboard)`. */
export interface Dashboard extends AsyncDisposable {
  (request: IncomingMessage, response: ServerResponse): void;
  /** The same dashboard as a Fetch handler, as in Hono's `(c) => dashboard.fetch(c.req.raw)`. Set `basePath` to its route. */
  readonly fetch: (request: Request) => Promise<Response>;
  /** A Fastify plugin: `app.register(dashboard.fastify, { prefix })`. */
  readonly fastify: (instance: object) => Promise<void>;
  /** Ends all logins and closes the dashboard's own connections. A supplied `client` stays open. */
  close(): Promise<void>;
}

const DASHBOARD: Spec<DashboardOptions> = {
  client: is.objectWith("a client from await start() or await connect()", "store", "kv", "tasks"),
  endpoints: is.objectOr(is.arrayOf(is.nonEmptyText, 1), is.nonEmptyText),
  connection: nested<NonNullable<DashboardOptions["connection"]>>(CONNECT_STORE),
  readOnly: is.exactBoolean,
  allowedHosts: is.arrayOf(
    rule('a host such as "ops.example.com"', (host) => typeof host === "string" && parseHost(host) !== null),
  ),
  basePath: is.matching(/^\/[^?#\s]*$/, 'a path such as "/admin/quorate"'),
  // `encrypted()` checks the keys without quoting them.
  encryptionKeys: is.anything,
  [STRICT]: true,
};

/**
 * Creates the dashboard's request handler. With `endpoints`, it connects on the first request.
 *
 * @throws QuorateError `INVALID_ARGUMENT` naming the invalid option
 * @example
 * ```ts
 * app.use("/admin/quorate", requireAdmin, createDashboard({ client: q }));
 * ```
 */
export function createDashboard(options: DashboardOptions): Dashboard {
  return dashboardWith(options, undefined);
}

/** Like `createDashboard`. With a token, a visitor needs either it or a login. */
export function dashboardWith(options: DashboardOptions, token: AccessToken | undefined): Dashboard {
  const {
    readOnly = false,
    allowedHosts = [],
    basePath = "",
    encryptionKeys,
    ...source
  } = checkOptions("createDashboard", options, DASHBOARD);
  // With `allowPlaintext`, the dashboard never marks a type as encrypted.
  const keys = encryptionKeys === undefined ? undefined : encrypted({ keys: encryptionKeys, allowPlaintext: true });
  const api = new Api(defaultIdentity(source), readOnly, keys, token);
  const base = basePath.replace(/\/?$/, "/");

  async function dispatch(request: Incoming): Promise<Reply> {
    checkHost(request, allowedHosts);
    const route = /^api\/(\w+)$/.exec(request.path)?.[1];
    const methods = route === undefined ? ["GET", "HEAD"] : ["POST"];
    if (!methods.includes(request.method)) {
      const message = `${request.method} is not allowed here: use ${methods[0]}`;
      return errorReply(new HttpError(405, "INVALID_ARGUMENT", message), { allow: methods.join(", ") });
    }
    if (route === undefined) {
      const page = await servePage(request);
      return token?.withCookie(request, page) ?? page;
    }
    checkOrigin(request, allowedHosts);
    return await api.call(route, request);
  }

  const respond = (request: Incoming): Promise<Reply> => dispatch(request).catch((error) => errorReply(error));
  const close = (): Promise<void> => api.close();
  return Object.assign(nodeListener(respond, base), {
    fetch: fetchHandler(respond, base),
    fastify: fastifyPlugin((request, response, path) => serveAt(respond, request, response, path)),
    close,
    [Symbol.asyncDispose]: close,
  });
}

function defaultIdentity({ client, endpoints, connection }: DashboardOptions): Identity {
  if (client !== undefined && endpoints === undefined && connection === undefined) return new Identity(client);
  if (client !== undefined || endpoints === undefined) {
    throw invalidArgument("createDashboard: pass either { client } or { endpoints, connection }");
  }
  // The error for an invalid endpoint would show the URL's password.
  if ([endpoints].flat().some((url) => backendOfUrl(url) === "postgres")) {
    throw invalidArgument('createDashboard: for PostgreSQL, pass { client } from the connect of "quorate/postgres"');
  }
  return new Identity({ endpoints: parseEndpoints(endpoints).map(({ text }) => text), options: connection ?? {} });
}
