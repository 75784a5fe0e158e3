/** The options of `taskApi`. */

import type { IncomingMessage } from "node:http";
import type { SubmitOptions, TaskType } from "../../../core.ts";
import {
  checkOptions,
  invalidArgument,
  type Rule,
  required,
  type Spec,
  STRICT,
} from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import * as is from "../../../shared/arguments/rules.ts";

/** What a caller of the HTTP API asks to do. */
export interface TaskApiAccess {
  /** A `send` or `request` that may start its task is also authorized as a `submit`. */
  readonly operation: "submit" | "status" | "cancel" | "send" | "request" | "stream";
  /** The type in the URL, which may not be one of `types`. */
  readonly type: string;
  readonly id: string;
  /** The name of the message, request or stream. */
  readonly name?: string;
  readonly headers: Headers;
  /** The request as the handler received it, with whatever middleware has added. Do not read its body. */
  readonly request: Request | IncomingMessage;
  /**
   * The object on which the framework's hooks put the user or session: Fastify's request, or the second argument of
   * `api.fetch`, such as Hono's context. Otherwise it is `request`.
   */
  readonly frameworkRequest: unknown;
  /** The URL's query, for a caller that cannot set headers, such as `EventSource`. */
  readonly query: URLSearchParams;
}

/** The submit options that a caller of the HTTP API may set. */
export type TaskApiSubmitOptions = Pick<
  SubmitOptions,
  "delayMs" | "priority" | "key" | "affinity" | "queueMs" | "labels"
>;

/** Options of `taskApi`. */
export interface TaskApiOptions {
  /** The task types to expose, from `q.tasks.define()` or `q.tasks.type()`. */
  // oxlint-disable-next-line typescript/no-explicit-any -- only `any` is compatible with every input and result type
  readonly types: readonly TaskType<any, any, any>[];
  /** A bearer token of at least 16 characters, a list of such tokens, or a function that returns whether to allow a call. */
  readonly authorize: string | readonly string[] | ((access: TaskApiAccess) => boolean | Promise<boolean>);
  /** Returns the options to use instead of the caller's, for example with the tenant as `key`. */
  readonly submitOptions?: (
    requested: TaskApiSubmitOptions,
    access: TaskApiAccess,
  ) => TaskApiSubmitOptions | Promise<TaskApiSubmitOptions>;
  /** The prefix to remove from the URL's path. Not needed with Express or Fastify. */
  readonly basePath?: string;
  /** Accepts `?exactId=` and `?exactName=`, which proxies leave unchanged, but rules on the path do not see. Default: false. */
  readonly idsInQuery?: boolean;
  /** Adds the types' `messages` to `/openapi.json`, which needs no authorization. Default: false. */
  readonly publishMessageSchemas?: boolean;
  /** Default: 1 MiB. At most 16 MiB. */
  readonly maxBodyBytes?: number;
  /** A longer `waitMs` is reduced to this. Default: 55,000, which is below nginx's read timeout. */
  readonly maxWaitMs?: number;
  /** How many waits, requests and streams may be open; default 1,000. */
  readonly maxWaits?: number;
  /** The interval of the comments that keep an idle stream open; default 15,000. */
  readonly heartbeatMs?: number;
  /** The time for a call, in addition to its `waitMs`, and for a stream's reader to take an event; default 30,000. */
  readonly timeoutMs?: number;
}

export interface Settings extends Required<Omit<TaskApiOptions, "types">> {
  readonly types: ReadonlyMap<string, TaskType<unknown, unknown>>;
}

const TOKEN = "a bearer token of at least 16 ASCII characters without spaces";
const token = is.matching(/^[!-~]{16,}$/, TOKEN);
const tokens = is.secret(is.objectOr(is.arrayOf(token, 1), token), `${TOKEN}, a list of such tokens, or a function`);
const authorize: Rule = (value, call, name) => (typeof value === "function" ? value : tokens(value, call, name));
const upToADay = is.integer(1, 86_400_000);

const OPTIONS: Spec<TaskApiOptions> = {
  types: required(is.arrayOf(is.objectWith("a task type from q.tasks.define()", "name", "submit", "handle"), 1)),
  authorize: required(authorize),
  submitOptions: is.callback,
  basePath: is.matching(/^\/[^?#\s]*$/, 'a path such as "/api"'),
  idsInQuery: is.boolean,
  publishMessageSchemas: is.boolean,
  maxBodyBytes: is.integer(1, 16 * 2 ** 20),
  maxWaitMs: upToADay,
  maxWaits: is.integer(1),
  heartbeatMs: upToADay,
  timeoutMs: upToADay,
  // An ignored option could leave the API less protected than intended.
  [STRICT]: true,
};

/** URL parsers remove these from a path, even if they are percent-encoded. */
export function isDotSegment(text: string): boolean {
  return text === "." || text === "..";
}

export function settingsOf(options: TaskApiOptions): Settings {
  const { basePath = "/", ...checked } = checkOptions("taskApi", options, OPTIONS);
  const types = new Map<string, TaskType<unknown, unknown>>();
  for (const type of checked.types) {
    const subject = `taskApi: the task type ${describe(type.name)}`;
    if (types.has(type.name)) throw invalidArgument(`${subject} is listed twice: remove one`);
    if (isDotSegment(type.name)) throw invalidArgument(`${subject} cannot be part of a URL: rename it`);
    types.set(type.name, type);
  }
  return {
    submitOptions: (requested) => requested,
    idsInQuery: false,
    publishMessageSchemas: false,
    maxBodyBytes: 2 ** 20,
    maxWaitMs: 55_000,
    maxWaits: 1_000,
    heartbeatMs: 15_000,
    timeoutMs: 30_000,
    ...checked,
    basePath: new URL(`http://localhost${basePath}`).pathname.replace(/\/$/, ""),
    types,
  };
}
