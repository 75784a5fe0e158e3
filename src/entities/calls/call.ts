/** What a client can ask of one entity. Each kind first runs the due alarms. */
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { EntityTypeContext } from "../type-context.ts";
import type { MethodApplied } from "./observer.ts";

/** The key that records that a call has taken effect. */
export interface CallId {
  readonly key: ByteString;
  /** Null for a message, which stores no result. */
  readonly hash: string | null;
  /** Null if the key has no lease, and stays until its task is gone; see `../background/sweep.ts`. */
  readonly keepMs: number | null;
  /** Whether a repetition starts `keepMs` again. */
  readonly isRenewed: boolean;
}

/** A worker's claim on a task: its key, and that key's create revision. */
export interface TaskClaim {
  readonly key: ByteString;
  readonly fence: number;
}

interface MethodRequest {
  readonly method: string;
  readonly args: string;
  readonly id?: CallId | undefined;
}

export type Request =
  | (MethodRequest & { readonly kind: "method" })
  | (MethodRequest & { readonly kind: "message"; readonly taskClaim: TaskClaim })
  /** The wake-up task for the time `at`. */
  | { readonly kind: "wake"; readonly at: number }
  | { readonly kind: "alarms" };

export interface Call {
  readonly type: EntityTypeContext;
  readonly request: Request;
  /** The tasks of the method continue the caller's trace. */
  readonly inTrace: InTrace;
  /** How many of the alarms that have run before it were due no later than their predecessors. */
  repeatedAlarms: number;
}

/** The encoded result, or what the method has thrown. */
export type Reply = { readonly result: string; readonly run?: MethodApplied } | { readonly thrown: unknown };

/** An `error` is not the method's decision, so another process or a later attempt may succeed. */
export type Outcome = Reply | { readonly error: unknown };

export function callIdOf({ request }: Call): CallId | undefined {
  return "id" in request ? request.id : undefined;
}

/** @param subject names the type and the key */
export function describeRequest(subject: string, request: Request): string {
  return "method" in request ? `${subject}: ${request.method}()` : `${subject}: its wake-up`;
}
