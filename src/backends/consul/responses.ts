/**
 * Decodes Consul's responses and classifies its errors. A proxy can send any status, so a response counts only if its
 * headers or body are those that Consul sends for the endpoint. Anything else is an outage.
 */

import { hasCode } from "../../client/context/operation-context.ts";
import { authFailed, permissionDenied, unavailable } from "../../client/drivers/errors.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import type { HttpResponse } from "../../shared/node/http-client.ts";

export interface ApiResponse<T> {
  /**
   * The response body. Undefined for status 404 and for an empty body. `Flags` fields are strings, because they are
   * 64-bit integers.
   */
  readonly value: T | undefined;
  /** 200, 404 or 409. */
  readonly status: number;
  /** `X-Consul-Index`, or 0. */
  readonly index: number;
  readonly agent: string;
}

export interface Exchange {
  readonly agent: string;
  readonly method: string;
  readonly path: string;
  readonly token: string | undefined;
  /** Whether the caller needs to know that a failed request may have been applied. */
  readonly isWrite: boolean;
}

interface Candidate extends ApiResponse<unknown> {
  readonly body: string;
}

/** Recognizes the regular responses of each endpoint. The first matching path applies. */
const ENDPOINTS: readonly (readonly [RegExp, (response: Candidate) => boolean])[] = [
  [/^kv\//, ({ status, index, value }) => index > 0 && (status === 404 || (status === 200 && Array.isArray(value)))],
  [/^txn$/, ({ status, value }) => (status === 200 ? has(value, "Results") : status === 409 && has(value, "Errors"))],
  [/^session\/create$/, ({ status, value }) => status === 200 && has(value, "ID")],
  [/^session\/destroy\//, ({ status, value }) => status === 200 && value === true],
  [
    /^session\/renew\//,
    ({ status, value, body }) =>
      status === 404 ? /^Session id '.*' not found/.test(body) : status === 200 && has((value as unknown[])?.[0], "ID"),
  ],
  [
    /^agent\/(service\/(de)?register(\/|$)|check\/)/,
    (one) => (one.status === 200 && one.body === "") || isUnknown(one),
  ],
  [/^agent\/service\//, (one) => (one.status === 200 && has(one.value, "ID")) || isUnknown(one)],
  [/^(catalog\/datacenters|status\/peers)$/, ({ status, value }) => status === 200 && Array.isArray(value)],
  [/^/, ({ status, index, value }) => status === 200 && index > 0 && typeof value === "object" && value !== null],
];

// An error from a server reaches the agent with prefixes such as "rpc error making call: ".
const BAD_TOKEN = /^([\w ]+: )*ACL not found/;
const DENIED = /^([\w ]+: )*(Permission denied|Endpoint is blocked by agent|Access is restricted)/;
const BAD_TTL = /^([\w ]+: )*Invalid Session TTL/;
const BAD_REQUEST =
  /^(Bad request: )?((Invalid|Missing) (service|check|weights|key|session)|Request decode failed|Failed to parse body)/i;
const TOO_LARGE = /^(Request body.* too large|Value for key .* too large|Transaction contains too many)/;

/** @throws QuorateError if Consul refused the request, or the response is not from Consul */
export function decode<T>({ status, headers, body }: HttpResponse, exchange: Exchange): ApiResponse<T> {
  const value = status === 200 || status === 409 ? parse(body) : undefined;
  const response = { status, value, body, agent: exchange.agent, index: Number(headers["x-consul-index"] ?? 0) };
  if (ENDPOINTS.find(([path]) => path.test(exchange.path))?.[1](response) === true) return response as ApiResponse<T>;
  // Consul 1.9 and later add this header to their errors too.
  throw refusal(status, body, "x-consul-default-acl-policy" in headers, exchange);
}

export function outage(agent: string, reason: string, mayApply: boolean, cause?: unknown): QuorateError {
  const message = `Consul at ${agent} is unavailable: ${reason}`;
  if (!mayApply) return unavailable(message, cause);
  const unknown = `${message}; the request may have been applied`;
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, unknown, { cause, retryable: false });
}

/** Whether another agent may accept the request: this one may not have loaded its ACLs, or its own settings forbid it. */
export function isAgentsRefusal(error: unknown): boolean {
  if (!hasCode(error, "PERMISSION_DENIED")) return hasCode(error, "AUTH_FAILED");
  return /Endpoint is blocked by agent|Access is restricted/.test((error as Error).message);
}

function refusal(status: number, body: string, isConsul: boolean, exchange: Exchange): QuorateError {
  const { agent, method, path, token, isWrite } = exchange;
  const text = escapeControls((token === undefined ? body : body.replaceAll(token, "***")).trim().slice(0, 300));
  const reason = `${method} /v1/${path} returned ${status} (${text})`;
  const message = `Consul at ${agent}: ${reason}`;
  if (status === 403 || status === 500) {
    if (BAD_TOKEN.test(body)) return authFailed(`${message}: check the ACL token`);
    if (DENIED.test(body)) {
      const remedy = token === undefined ? "pass an ACL token" : "grant the permission to the ACL token";
      return permissionDenied(`${message}: ${remedy}`);
    }
    if (BAD_TTL.test(body)) return invalidArgument(`${message}: raise the TTL to the servers' session_ttl_min`);
  }
  if (status === 400 && (isConsul || BAD_REQUEST.test(body))) return invalidArgument(message);
  if (status === 413 && (isConsul || TOO_LARGE.test(body)))
    return new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message);
  if (status === 429) return outage(agent, reason, false);
  // A proxy may have forwarded the request before it replaced the response.
  const hint = status >= 500 ? "" : ", which is not a response of Consul: check the port and any proxy";
  return outage(agent, reason + hint, isWrite);
}

function isUnknown({ status, body }: Candidate): boolean {
  return status === 404 && /^(unknown (proxy )?(service|check)|CheckID .* does not have associated TTL)/i.test(body);
}

function has(value: unknown, field: string): boolean {
  return typeof value === "object" && value !== null && field in value;
}

function parse(body: string): unknown {
  try {
    return JSON.parse(body, exactFlags);
  } catch {
    return undefined;
  }
}

function exactFlags(key: string, value: unknown, context?: { readonly source?: string }): unknown {
  return key === "Flags" && typeof value === "number" ? context?.source : value;
}
