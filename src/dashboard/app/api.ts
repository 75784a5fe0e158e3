/** Calls to the dashboard's server. URLs are relative, so the app works under any base path. */
import type { ActionName, ErrorBody, Input, Output, QueryName } from "../server/protocol.ts";

/** The dashboard's URL relative to the page. It is empty if the page's address ends with a slash. */
const DIRECTORY = document.documentElement.dataset["directory"] ?? "";

/**
 * The request timeouts are slightly longer than the server's, so that the server's more specific error arrives first.
 */
const QUERY_TIMEOUT_MS = 12_000;
const ACTION_TIMEOUT_MS = 70_000;

/** A route's input type, with optional fields that may also be undefined. */
export type Loose<T> = { [K in keyof T]: T[K] | (undefined extends T[K] ? undefined : never) };

export class ApiError extends Error {
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;
  readonly code: string;

  constructor(status: number, code: string, message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }

  get isDisconnected(): boolean {
    return [0, 502, 503, 504].includes(this.status);
  }

  /** False only if the server has refused the request. */
  get isOutcomeUnknown(): boolean {
    return this.status < 400 || this.status >= 500 || this.code === "OUTCOME_UNKNOWN";
  }
}

/** Emits `refresh` when displayed data is out of date, and `unauthenticated` when the login has expired. */
export const events = new EventTarget();

export function refresh(): void {
  events.dispatchEvent(new Event("refresh"));
}

export async function request<T>(
  name: string,
  input: unknown,
  signal?: AbortSignal,
  timeoutMs = QUERY_TIMEOUT_MS,
): Promise<T> {
  const response = await fetch(`${DIRECTORY}api/${name}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(input),
    signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(signal ? [signal] : [])]),
  }).catch(() => {
    throw new ApiError(0, "", "The dashboard server did not respond.");
  });
  // A proxy in front of the server may respond with something other than JSON.
  const body: unknown = await response.json().catch(() => undefined);
  if (response.ok && body !== undefined) return body as T;
  if (response.status === 401 && name !== "login") events.dispatchEvent(new Event("unauthenticated"));
  const error = (body as Partial<ErrorBody> | undefined)?.error;
  throw new ApiError(
    response.status,
    error?.code ?? "",
    error?.message ?? `Unexpected response (HTTP ${response.status}).`,
  );
}

export function get<Name extends QueryName>(name: Name, input: Loose<Input<Name>>): Promise<Output<Name>> {
  return request(name, input);
}

/** Runs an action, then refreshes the page's data: even a failed action may have changed it. */
export function post<Name extends ActionName>(name: Name, input: Loose<Input<Name>>): Promise<Output<Name>> {
  return send(name, input).finally(refresh);
}

/** The fields that say what the page had shown, or that make one request differ from the next. */
const ATTEMPT_FIELDS = ["asOf", "repairs", "runId", "rewindId", "rewinds", "expected", "abandoned"];

/** The inputs of the actions whose outcome is unknown, by their other fields. */
const unsettled = new Map<string, unknown>();

/**
 * Runs one of several actions. The caller refreshes the page's data after the last. After a lost response, the same action
 * is sent with its first input, so that the server does not apply it to its own result.
 */
export async function send<Name extends ActionName>(name: Name, input: Loose<Input<Name>>): Promise<Output<Name>> {
  const key = JSON.stringify([name, input], (field, value) => (ATTEMPT_FIELDS.includes(field) ? undefined : value));
  const sent = unsettled.get(key) ?? input;
  unsettled.delete(key);
  try {
    return await request(name, sent, undefined, ACTION_TIMEOUT_MS);
  } catch (error) {
    if (error instanceof ApiError && error.isOutcomeUnknown) unsettled.set(key, sent);
    throw error;
  }
}

/** The message for an action's error. */
export function describeFailure(error: unknown): string {
  const isUnknown = error instanceof ApiError && error.isOutcomeUnknown;
  return `${messageOf(error)}${isUnknown ? " (The change may have been made. A repeat does not make it twice.)" : ""}`;
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
