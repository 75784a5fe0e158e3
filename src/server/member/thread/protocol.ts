/**
 * The messages between the application and its member's thread. There are two channels, so that a member's failure can
 * be reported before its pending calls fail.
 *
 * - Calls use a dedicated port and are batched (`message-batch.ts`). Requests and responses use the protobuf wire
 *   encoding. The application assigns call IDs and never reuses them.
 * - Lifecycle messages use the worker's own port: started, failed to start, failed, stop, and log records.
 */
import type { MessagePort } from "node:worker_threads";
import type { GrpcStatus } from "../../../errors.ts";
import type { MemberOptions } from "../member-options.ts";
import type { SerializedError } from "./serialized-error.ts";

export type Metadata = Readonly<Record<string, string>>;

export type FromApplication =
  /** Opens a call. Its requests follow as separate messages. */
  | { readonly is: "open"; readonly id: number; readonly path: string; readonly metadata: Metadata }
  /** Opens a call with the path and metadata of the previous call. */
  | { readonly is: "reopen"; readonly id: number }
  /** A request. The payload holds its encoded bytes. */
  | { readonly is: "request"; readonly id: number }
  /** A window update: the application has consumed `bytes` of responses, including `REPLY_COST` for each. */
  | { readonly is: "taken"; readonly id: number; readonly bytes: number }
  | { readonly is: "cancel"; readonly id: number };

export type FromMember =
  /** One response of a stream. The payload holds its encoded bytes. */
  | { readonly is: "reply"; readonly id: number }
  /** The only response of a unary call, which also ends the call. The payload holds its encoded bytes. */
  | { readonly is: "response"; readonly id: number }
  | { readonly is: "end"; readonly id: number; readonly error: CallError | null };

/** The error of a failed call, with the same gRPC status and message that a remote client would get. */
export interface CallError {
  readonly status: GrpcStatus;
  readonly text: string;
}

/** The flow-control window of a stream. The service is paused once this many response bytes are unconsumed. */
export const WINDOW_BYTES: number = 1 << 20;
/**
 * Bytes charged to the window for each response in addition to its size, so that many small responses also cause
 * backpressure.
 */
export const REPLY_COST = 64;

/** The `workerData` of the member's thread. */
export interface ThreadConfig {
  readonly options: MemberOptions;
  /** Whether the application has a logger. If not, the thread forwards only error-level log records. */
  readonly logs: boolean;
  /** The application's Node flags, which also set this thread's heap limit. */
  readonly nodeFlags: readonly string[];
  readonly calls: MessagePort;
  /** The Unix socket to serve other processes on, or the key file of a pipe on Windows, if the data directory is shared. */
  readonly socketPath: string | null;
}

export type LogLevel = "debug" | "info" | "warn" | "error";

export type FromThread =
  | { readonly is: "started" }
  | { readonly is: "refused"; readonly error: SerializedError }
  | { readonly is: "failed"; readonly error: SerializedError }
  | {
      readonly is: "log";
      readonly level: LogLevel;
      readonly fields: Readonly<Record<string, unknown>>;
      readonly message: string;
    };

/**
 * A message to the member's thread. `drained` asks the thread to close its Unix socket, and then to set element 0 of
 * the array to 1 and call `Atomics.notify`.
 */
export type ToThread = typeof STOP | { readonly drained: Int32Array };

/** Tells the thread to transfer leadership, finish its requests and exit. */
export const STOP = "stop";
