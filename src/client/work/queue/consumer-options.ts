import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { CallOptions } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { SessionSource } from "../../session/session.ts";
import { pollInterval, prefetchCount } from "../option-rules.ts";
import type { Layout } from "./layout.ts";

/** Options of `Queue.consumer`. */
export interface ConsumerOptions {
  /** Maximum number of claimed but unsettled messages; default 16. */
  readonly prefetch?: number;
  /** Visibility timeout in ms: a message is redelivered after it unless extended; default: the session lifetime. */
  readonly visibilityMs?: number;
  /**
   * Polling interval for messages that a crashed consumer held; default 1000 ms. Every fifth poll also checks for
   * messages that would normally go to other consumers.
   */
  readonly pollMs?: number;
}

export const CONSUMER: Spec<ConsumerOptions> = {
  prefetch: prefetchCount,
  visibilityMs: is.positiveLimit,
  pollMs: pollInterval,
};

/** Options of `Consumer.receive`. `timeoutMs` limits the wait for the first message. */
export interface ReceiveOptions extends CallOptions {
  /** Maximum number of messages to return; default 1. */
  readonly max?: number;
}

export interface ConsumerParts<T> {
  readonly sessions: SessionSource;
  readonly layout: Layout;
  readonly what: string;
  readonly decode: (payload: ByteString) => T;
  /** Messages that were begun so often without an end are dead letters. */
  readonly attempts: number;
  /** The number of the last attempt, whoever counts. */
  readonly lastAttempt: number;
  /** Sees to it that the queue is as this program takes it to be. */
  readonly agree: (ctx: OperationContext) => Promise<void>;
}
