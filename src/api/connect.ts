import { backendOfUrl } from "../client/connection/backend-schemes.ts";
import { CONNECT_STORE, type ConnectStoreOptions, connectStore } from "../client/connection/connect-store.ts";
import {
  checkOptions,
  invalidArgument,
  pick,
  type Rule,
  required,
  rule,
  type Spec,
} from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import { socketPathOf } from "../shared/wire/urls.ts";
import { QUORATE, Quorate, type QuorateOptions } from "./quorate.ts";

/** Options for `connect`: connection settings and the client's defaults. */
export interface ConnectOptions extends ConnectStoreOptions, QuorateOptions {}

const CONNECT: Spec<ConnectOptions> = { ...CONNECT_STORE, ...QUORATE };

const endpoint = rule(
  'a string or URL such as "http://127.0.0.1:2379", or an array of them',
  (value) => typeof value === "string" || value instanceof URL,
);

const endpointList: Rule = (value, call, name) =>
  (Array.isArray(value) ? is.arrayOf(endpoint) : endpoint)(value, call, name);

/**
 * Connects to a Quorate or etcd cluster. Resolves once the first member is reached.
 *
 * @param endpoints strings or `URL` objects: `127.0.0.1:2379`, `http://…` or `https://…`. Pass several as an array or a
 *   comma-separated string. `connect({ endpoints, ...options })` is the same as `connect(endpoints, options)`.
 * @throws QuorateError `UNAVAILABLE` if no member is reached in time, with each endpoint's error; `ABORTED`;
 *   `INVALID_ARGUMENT` naming the invalid endpoint or option
 * @example
 * ```ts
 * await using q = await connect("http://127.0.0.1:2379");
 * await q.kv.put("config/rate", "100");
 * await using lock = await q.lock("invoice/42").acquire({ timeoutMs: 5_000 });
 * ```
 */
export async function connect(
  endpoints:
    | string
    | URL
    | readonly (string | URL)[]
    | (ConnectOptions & { readonly endpoints: string | URL | readonly (string | URL)[] }),
  options: ConnectOptions = {},
): Promise<Quorate> {
  const isConfig =
    typeof endpoints === "object" && endpoints !== null && !(endpoints instanceof URL) && !Array.isArray(endpoints);
  const first = (isConfig ? endpoints : { endpoints }) as Extract<typeof endpoints, { endpoints: unknown }>;
  const all = {
    ...checkOptions("connect", first, { endpoints: required(endpointList), ...CONNECT }),
    ...checkOptions("connect", options, CONNECT),
  };
  const store = await connectStore([all.endpoints].flat().map(endpointText), pick(all, CONNECT_STORE));
  return new Quorate(store, pick(all, QUORATE));
}

function endpointText(url: string | URL): string {
  const backend = backendOfUrl(String(url));
  if (backend !== undefined) {
    throw invalidArgument(
      `connect: the endpoint is a ${backend} URL: import { connect } from "quorate/${backend}" instead`,
    );
  }
  if (String(url).includes("@"))
    throw invalidArgument("connect: an endpoint contains credentials: pass them as { user: { name, password } }");
  if (typeof url === "string") return url;
  if (socketPathOf(url.href) !== null) return decodeURI(url.href);
  // `URL.port` is empty if the port is the scheme's default.
  const port = url.port || (url.protocol === "https:" ? "443" : "80");
  return `${url.protocol}//${url.hostname}:${port}${url.pathname.replace(/^\/$/, "")}${url.search}${url.hash}`;
}
