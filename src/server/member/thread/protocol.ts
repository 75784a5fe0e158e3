/**
 * What goes between a program and its member's thread: two ways, so that a member that ends is heard before all that it
 * has left unanswered.
 *
 * - Calls go through a port of their own, as parcels (`message-batch.ts`): requests and answers in the encoding of the wire. A
 *   call's number is the program's, and is used once.
 * - The member's life goes between the thread and who started it: begun or refused, failed, stopped, and its log lines.
 */
import type { MessagePort } from "node:worker_threads";
import type { GrpcStatus } from "../../../errors.ts";
import type { MemberOptions } from "../member-options.ts";
import type { SerializedError } from "./serialized-error.ts";

export type Metadata = Readonly<Record<string, string>>;

export type FromApplication =
  /** Begins a call; the bytes of its requests follow. */
  | { readonly is: "open"; readonly id: number; readonly path: string; readonly metadata: Metadata }
  /** Begins a call with the path and metadata of the previous one. */
  | { readonly is: "reopen"; readonly id: number }
  /** With bytes: a request. */
  | { readonly is: "request"; readonly id: number }
  /** So many bytes of replies were taken, each reply with `REPLY_COST` more. */
  | { readonly is: "taken"; readonly id: number; readonly bytes: number }
  | { readonly is: "cancel"; readonly id: number };

export type FromMember =
  /** With bytes: one reply of a stream. */
  | { readonly is: "reply"; readonly id: number }
  /** With bytes: the only reply, and the end. */
  | { readonly is: "answer"; readonly id: number }
  | { readonly is: "end"; readonly id: number; readonly error: CallError | null };

/** What a member answers in place of a reply: the status and words that it has for remote clients, too. */
export interface CallError {
  readonly status: GrpcStatus;
  readonly text: string;
}

/** Bytes of a stream's replies that may wait for the program; with more its service is held back. */
export const WINDOW_BYTES: number = 1 << 20;
/** What a reply counts beside its bytes, so that many small ones are held back, too. */
export const REPLY_COST = 64;

/** What a thread is started with. */
export interface ThreadConfig {
  readonly options: MemberOptions;
  /** Whether the program has a logger. Otherwise only errors are sent to it. */
  readonly logs: boolean;
  /** The program's Node flags, which also set this thread's heap limit. */
  readonly nodeFlags: readonly string[];
  readonly calls: MessagePort;
  /** The Unix socket to serve other processes on, if the data directory is shared. */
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

/** `drained` asks the thread to close its Unix socket, and then to set element 0 and notify it. */
export type ToThread = typeof STOP | { readonly drained: Int32Array };

/** Tells the thread to transfer leadership, finish its requests and exit. */
export const STOP = "stop";
