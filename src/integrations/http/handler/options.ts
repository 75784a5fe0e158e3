/** The arguments of `httpHandler`. */

import { invalidArgument, nested, type Rule, required, type Spec, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { MAX_TIMER_MS } from "../../../shared/arguments/times.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { type HttpSecrets, validSecrets } from "../../../transactions/http/signature.ts";
import { LIMITS } from "../../../work/inputs.ts";

/** Lets an endpoint respond with 202, and report the outcome later. */
export interface HttpCallbackOptions {
  /** The task type's URL in a `taskApi`, as the endpoint reaches it, such as `https://jobs.example.com/tasks/render`. */
  readonly url: string;
  /** Fails an attempt whose callback has not arrived this many ms after the 202. At most a year. */
  readonly timeoutMs: number;
  /** Puts the task's ID in the URL's query, which proxies do not normalize. Default: false. */
  readonly idInQuery?: boolean;
}

/** Options of `httpHandler`. */
export interface HttpHandlerOptions {
  /** The secret that signs the requests, or a list of which the first signs. */
  readonly secrets: HttpSecrets;
  /** The time limit of a request, in ms. Keep it below that of any proxy. Default: 30,000. */
  readonly timeoutMs?: number;
  /** A larger result fails its task. Default: 1 MiB; at most 14 MiB. */
  readonly maxResponseBytes?: number;
  /**
   * Enables long jobs. Without it, a 202 fails the task.
   *
   * If a worker crashes while it applies the callback of a last attempt, the task fails, and `handle.retry()` applies
   * the stored outcome.
   */
  readonly callback?: HttpCallbackOptions;
  /** Further headers for each task and probe, such as a gateway's credentials. They are not signed. */
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * A forward proxy for all requests, such as `http://user:password@proxy:3128`. Default: none, whatever the environment
   * says.
   */
  readonly proxy?: string;
  /** The path and query that the service sees, if a proxy changes them. Default: those of the URL. */
  readonly signedPath?: string;
  /** Statuses that mean that the service is down and the request has not run, such as Cloudflare's 521. They use no attempt. */
  readonly outageStatuses?: readonly number[];
  /** Statuses to treat like 502, such as Cloudflare's 520: an outage for a probe, and a failed attempt for a task, which may have run. */
  readonly gatewayStatuses?: readonly number[];
  /**
   * When a HEAD request precedes a task. A task that is sent without one can lose an attempt to a proxy's 502. Default:
   * `"auto"`, which is `"always"` until the responses indicate a rate limit.
   *
   * Behind round robin, a worker shifts the order of probes and tasks with an extra probe by a task's third attempt,
   * except after a 500.
   */
  readonly probe?: "auto" | "always" | "afterFailure";
  /**
   * What a call does while the endpoint is down. With `"wait"`, the default, its task keeps its place, and the worker backs
   * off. `"snooze"` delays only that task. `"fail"` throws an ordinary error, which uses an attempt and reaches a `catch`
   * around a step. The service has then not run this request.
   */
  readonly onOutage?: "wait" | "snooze" | "fail";
}

const YEAR_MS = 365 * 86_400_000;

/** The error omits the value, which may contain a password. */
export function httpUrl(value: unknown, call: string, name: string): URL {
  const url = typeof value === "string" || value instanceof URL ? URL.parse(String(value)) : null;
  if (url?.protocol === "http:" || url?.protocol === "https:") return url;
  throw invalidArgument(`${call}: ${name} is not an HTTP URL: give one that starts with http:// or https://`);
}

const proxyUrl: Rule = (value, call, name) => {
  const { username, password, href } = httpUrl(value, call, name);
  try {
    decodeURIComponent(`${username}:${password}`);
  } catch {
    throw invalidArgument(`${call}: the credentials in ${name} are not percent-encoded: use encodeURIComponent()`);
  }
  return href as typeof value;
};

const typeUrl: Rule = (value, call, name) => {
  const { origin, pathname, href } = httpUrl(value, call, name);
  const url = origin + pathname;
  if (url === href && /\/tasks\/[^/]+\/?$/.test(pathname)) return url.replace(/\/$/, "") as typeof value;
  throw invalidArgument(`${call}: ${name} (${url}) must end with /tasks/<type>, and have no credentials or query`);
};

const RESERVED_HEADER =
  /^(quorate-.*|content-(type|length|encoding)|(accept|transfer)-encoding|connection|upgrade|expect|trailer)$/i;

/** The errors omit the values, which are often credentials. */
const headers: Rule = (value, call, name) => {
  const checked = is.secret(is.recordOf(is.anything), "a plain object of strings")(value, call, name);
  for (const [header, text] of Object.entries(value as Record<string, unknown>)) {
    const invalid = (problem: string): Error =>
      invalidArgument(`${call}: ${name}[${JSON.stringify(header)}] ${problem}`);
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(header)) throw invalid("has an invalid name: use letters, digits and hyphens");
    if (RESERVED_HEADER.test(header)) throw invalid("is reserved for the handler: remove it");
    if (typeof text !== "string" || !/^[\t -~]*$/.test(text))
      throw invalid("has an invalid value: give a string of printable ASCII, without a line break");
  }
  return checked;
};

/** A proxy can respond with these after it has passed the request on. */
const MAY_HAVE_RUN = [502, 504, 520, 522, 524];

const statuses: Rule = (value, call, name) => is.listOf(is.integer(400, 599))(value, call, name);

const outageStatuses: Rule = (value, call, name) => {
  const checked = statuses(value, call, name);
  const unsafe = (checked as number[]).filter((status) => MAY_HAVE_RUN.includes(status));
  if (unsafe.length > 0) {
    warnOnce(
      `${call}: ${name} has ${unsafe.join(", ")}, after which a task may have run, so attempts does not limit its runs: use gatewayStatuses`,
      "QUORATE_HTTP_HANDLER",
    );
  }
  return checked;
};

export const OPTIONS: Spec<HttpHandlerOptions> = {
  secrets: required(validSecrets),
  timeoutMs: is.integer(1, MAX_TIMER_MS),
  maxResponseBytes: is.integer(1, LIMITS.payloadBytes),
  callback: nested<HttpCallbackOptions>({
    url: required(typeUrl),
    timeoutMs: required(is.integer(1, YEAR_MS)),
    idInQuery: is.boolean,
    [STRICT]: true,
  }),
  headers,
  proxy: proxyUrl,
  signedPath: is.matching(/^\/[!-~]*$/, "a percent-encoded path with any query, such as /run?v=1"),
  outageStatuses,
  gatewayStatuses: statuses,
  probe: is.oneOf("auto", "always", "afterFailure"),
  onOutage: is.oneOf("wait", "snooze", "fail"),
  [STRICT]: true,
};
