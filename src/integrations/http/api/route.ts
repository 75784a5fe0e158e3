/** What the dispatcher and the routes pass to each other. */

import type { TaskHandle, TaskType } from "../../../core.ts";
import type { Reply, ServedRequest } from "../../../shared/node/http-adapter.ts";
import type { ErrorFilter } from "./errors.ts";
import { wholeJson } from "./json.ts";
import type { Settings, TaskApiAccess, TaskApiSubmitOptions } from "./options.ts";
import type { Shape } from "./shapes.ts";

export type { Reply };

/** A request from any server. */
export interface Incoming
  extends Pick<ServedRequest, "method" | "signal" | "body">,
    Pick<TaskApiAccess, "headers" | "request" | "frameworkRequest"> {
  /** The path below the mount point and the query, still percent-encoded. */
  readonly url: string;
}

/** The task that a request names, before it is authorized. */
export type Target = Omit<TaskApiAccess, "operation">;

/** An authorized request that matches its route's shapes. */
export interface Call {
  readonly type: TaskType<unknown, unknown>;
  readonly handle: TaskHandle<unknown>;
  /** Empty if the route's path has no `{name}`. */
  readonly name: string;
  readonly headers: Headers;
  /** A boolean is 0 or 1. */
  readonly query: Readonly<Record<string, number>>;
  readonly body: unknown;
  /** Aborted when the caller disconnects or the call times out. */
  readonly signal: AbortSignal;
  readonly settings: Settings;
  readonly errors: ErrorFilter;
  /** Authorizes a submission, unless the route itself is one, and returns the options to use. */
  allowSubmit(requested: TaskApiSubmitOptions): Promise<TaskApiSubmitOptions>;
  /** Takes one of the `maxWaits` slots, and extends the call's time limit by `ms`. */
  openWait(ms: number): Wait;
}

export interface Wait extends Disposable {
  /** Aborted when the caller disconnects, the API closes, or the wait is disposed. */
  readonly signal: AbortSignal;
}

/** One operation: how it is matched, validated and served, and its entry in the OpenAPI document. */
export interface Route {
  readonly operationId: string;
  readonly method: "GET" | "PUT" | "POST";
  /** Starts with `/tasks/{type}/{id}`, and may contain `{name}`. */
  readonly path: string;
  readonly summary: string;
  /** The operation that `authorize` must allow, or a check that replaces it and throws `ApiError`. */
  readonly access: TaskApiAccess["operation"] | ((target: Target, settings: Settings) => void | Promise<void>);
  /** Optional whole numbers and booleans. */
  readonly query?: Readonly<Record<string, Shape>>;
  /** The descriptions of optional parameters that are left to `authorize`. */
  readonly textQuery?: Readonly<Record<string, string>>;
  /** The JSON Schemas of optional headers, which `serve` must check. */
  readonly headers?: Readonly<Record<string, object>>;
  readonly body?: Shape;
  /** By status, without those that all routes have. From 400, the schema is that of an error. */
  readonly responses: Readonly<Record<number, readonly [description: string, schema?: object, mediaType?: string]>>;
  serve(call: Call): Promise<Reply>;
}

export function jsonReply(status: number, value: unknown, headers: Reply["headers"] = {}): Reply {
  const fixed = {
    "content-type": "application/json",
    "cache-control": "no-store",
    "x-content-type-options": "nosniff",
  };
  return { status, headers: { ...fixed, ...headers }, body: wholeJson(value) };
}

/** Returns the JSON Schema of a response. Later versions may add fields. */
export function responseSchema(always: Record<string, object>, optional: Record<string, object> = {}): object {
  return { type: "object", properties: { ...always, ...optional }, required: Object.keys(always) };
}
