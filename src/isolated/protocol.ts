/** The messages between a worker and its child, which runs one call at a time. */
import type { Kind } from "./contexts.ts";
import type { Packed } from "./packed-errors.ts";

/** A second pipe. The child writes the cause of its death to it, and its end tells the child that the worker is gone. */
export const WATCHDOG_FD = 4;
/** Written to that pipe before each call, which is much cheaper than a message. */
export const STARTED = "\0";

export const MIB: number = 2 ** 20;

/** The first message. */
export interface Setup {
  readonly script: string;
  readonly url: string;
  readonly kind: Kind;
  readonly execArgv: readonly string[];
  readonly maxHeapMb: number | undefined;
  readonly maxRssMb: number;
}

export type Outcome = { readonly value: unknown } | { readonly thrown: Packed };

export interface Run {
  readonly type: "run";
  readonly input: unknown;
  readonly fields: Readonly<Record<string, unknown>>;
  readonly state: Outcome;
}

/** A call of a context's method. It has an ID if it needs a response. */
export interface Request {
  readonly type: "request";
  readonly id?: number;
  readonly method: string;
  readonly args: readonly unknown[];
}

export type ToChild =
  | Run
  | { readonly type: "response"; readonly id: number; readonly outcome: Outcome }
  | { readonly type: "abort"; readonly reason: Packed }
  | { readonly type: "stop" };

export type ToParent =
  | Request
  | { readonly type: "loaded" }
  | { readonly type: "notLoaded"; readonly error: Packed }
  | { readonly type: "ended"; readonly outcome: Outcome; readonly isNearLimit: boolean };
