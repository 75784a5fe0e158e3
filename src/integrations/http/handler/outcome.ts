/** What an endpoint's response or callback means for its task. */

import { reasonOf } from "../../../client/context/error-message.ts";
import { parseExact } from "../../../shared/arguments/json.ts";
import { outerDate } from "../../../shared/arguments/outer-date.ts";
import { NonRetryableError } from "../../../work/hosting.ts";
import { hasReservedKey } from "../../../work/inputs.ts";
import type { Reply } from "./exchange.ts";

export interface Failure {
  readonly kind: "failed";
  readonly message: string;
  readonly retry: boolean;
  /** Set if the request has not run, so that another service can take it. */
  readonly code?: "ENDPOINT_DOWN";
}

/** Stored in steps and messages, so its fields cannot change. */
export type Outcome =
  | { readonly kind: "done"; readonly result: unknown }
  | { readonly kind: "snoozed"; readonly delayMs: number }
  | Failure;

/** Stored in steps too. A response that delays its task is thrown instead. */
export type ResponseOutcome = Exclude<Outcome, { kind: "snoozed" }> | { readonly kind: "accepted" };

export const MAX_SNOOZE_MS = 86_400_000;
const MIN_SNOOZE_MS = 100;
const DEFAULT_SNOOZE_MS = 5_000;
const MAX_QUOTED_BYTES = 2_048;

export function failure(message: string, retry: boolean): Failure {
  return { kind: "failed", message, retry };
}

/** Callers of the task API can read the message, so only the cause names the endpoint. */
export function errorOf({ message, retry, code }: Failure, endpoint: string): Error {
  const cause = new Error(`the endpoint is ${endpoint}`);
  if (code !== undefined) return Object.assign(new Error(message, { cause }), { code });
  return retry ? new Error(message, { cause }) : new NonRetryableError(message, { cause });
}

/** Converts a `Retry-After` header, which holds seconds or a date in GMT. */
export function retryAfterMs(header = ""): number {
  const date = /^[A-Z][a-z]{2}.*:/.test(header) ? Date.parse(header.replace(/( GMT)?$/, " GMT")) : Number.NaN;
  const ms = /^\d+(\.\d+)?$/.test(header) ? Number(header) * 1_000 : date - outerDate(Date).now();
  return Number.isNaN(ms) ? DEFAULT_SNOOZE_MS : Math.min(Math.max(Math.ceil(ms), MIN_SNOOZE_MS), MAX_SNOOZE_MS);
}

export function outcomeOf({ status, body }: Reply, maxBytes: number): ResponseOutcome {
  if (status === 202) return { kind: "accepted" };
  if (status === 204) return { kind: "done", result: null };
  const prefix = `the endpoint responded with ${status}`;
  if (status >= 300) return failure(prefix + quote(body), status >= 500 || status === 408);
  // An unusable result is final, because the endpoint has done the work, and would give the same result again.
  if (body === null) {
    return failure(`${prefix} and more than ${maxBytes} bytes: raise maxResponseBytes, or return a reference`, false);
  }
  try {
    const { result, error } = parseBody(new TextDecoder("utf-8", { fatal: true }).decode(body));
    if (error && (result ?? null) === null) return failure(`${prefix} and an error${quote(body)}`, false);
    if (hasReservedKey(result))
      return failure(`${prefix}, but its result has a key that is reserved for codecs`, false);
    if (result !== undefined) return { kind: "done", result };
  } catch (error) {
    if (error instanceof RangeError) return failure(`${prefix}, but ${reasonOf(error)}`, false);
  }
  return failure(`${prefix}, but not with the JSON {"result": ...}${quote(body)}`, true);
}

interface Body {
  readonly result?: unknown;
  readonly error?: unknown;
}

/**
 * Like `parseExact`, but accepts any number beside the result, such as a time in nanoseconds.
 * @throws SyntaxError, RangeError
 */
function parseBody(text: string): Body {
  try {
    return Object(parseExact(text)) as Body;
  } catch (problem) {
    const { rawJSON } = JSON as unknown as { readonly rawJSON?: (source: string) => unknown };
    if (!(problem instanceof RangeError) || rawJSON === undefined) throw problem;
    const keepDigits = (_key: string, value: unknown, context?: { readonly source?: string }): unknown =>
      typeof value === "number" && value !== 0 ? rawJSON(context?.source ?? String(value)) : value;
    const { result, error } = Object(JSON.parse(text, keepDigits)) as Body;
    if (result === undefined && !error) throw problem;
    return { result: parseExact(JSON.stringify(result ?? null)), error };
  }
}

function quote(body: Uint8Array | null): string {
  if (body === null || body.length === 0) return "";
  const text = new TextDecoder().decode(body.subarray(0, MAX_QUOTED_BYTES)).trim();
  return body.length > MAX_QUOTED_BYTES ? `: ${text}… (${body.length} bytes in all)` : `: ${text}`;
}
