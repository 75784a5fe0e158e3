/** The messages between a worker and its child, which runs one call at a time. */

import type { Carrier } from "../../client/telemetry/carrier.ts";
import type { TaskInfo } from "../../work/tasks/format/task/task-info.ts";
import type { RepeatedWork } from "../../work/tasks/store/repeated-work.ts";
import type { Kind } from "./contexts.ts";
import type { Packed } from "./packed-errors.ts";
import type { Replica } from "./replicas.ts";

/**
 * A child's file descriptors. Each has one direction, because on Windows the child's ends are synchronous handles, on which
 * a pending read blocks writes. Node reads all of the worker's ends, but libuv opens those for overlapped I/O.
 */
export const PIPES = {
  toChild: 3,
  toParent: 4,
  /** Carries the `Setup`. Its end tells the watchdog thread to kill the child. */
  setup: 5,
  /** Either thread writes the cause of the child's death to it. */
  status: 6,
} as const;
/** Written to the status pipe before each call, which is much cheaper than a message. */
export const STARTED = "\0";

export const MIB: number = 2 ** 20;

export interface Setup {
  readonly script: string;
  readonly url: string;
  readonly kind: Kind;
  readonly execArgv: readonly string[];
  readonly maxHeapMb: number | undefined;
  readonly maxRssMb: number;
  /** Whether the worker runs under `node --watch`. */
  readonly isWatched: boolean;
}

export type Outcome = Replica | { readonly thrown: Packed };

export interface Run {
  readonly type: "run";
  readonly input: Replica;
  readonly info: TaskInfo | undefined;
  readonly fields: Replica;
  readonly state: Outcome;
  readonly runId: string | undefined;
  readonly repeatedWork: RepeatedWork | undefined;
  readonly trace: Carrier | undefined;
}

/** A call of a context's method. It has an ID if it needs a response. */
export interface Request {
  readonly type: "request";
  readonly id?: number;
  readonly method: string;
  readonly args: readonly Replica[];
}

export type ToChild =
  | Run
  | { readonly type: "response"; readonly id: number; readonly outcome: Outcome }
  | { readonly type: "abort"; readonly reason: Packed }
  | { readonly type: "stop" };

export type ToParent =
  | Request
  | { readonly type: "loaded"; readonly classes: readonly string[] }
  | { readonly type: "imported"; readonly report: object }
  | { readonly type: "notLoaded"; readonly error: Packed }
  | { readonly type: "ended"; readonly outcome: Outcome; readonly isNearLimit: boolean };
