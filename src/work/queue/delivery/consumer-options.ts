import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Encryption } from "../../../client/kv/encryption.ts";
import type { SessionSource } from "../../../client/session/session.ts";
import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { pollInterval, prefetchCount } from "../../checks/option-rules.ts";
import type { HandlerState } from "../../handlers/handler-state.ts";
import type { SharedSlots } from "../../handlers/shared-limit.ts";
import type { Layout } from "../../storage/layout.ts";
import type { ClaimLimit } from "../claims/limited-claims.ts";
import type { Tickets } from "../claims/tickets.ts";
import type { AnnouncedSettings } from "../fleet/registry-entry.ts";
import type { AttemptRules } from "../store/attempt-count.ts";

/** Options of `Queue.consumer`. */
export interface ConsumerOptions {
  /**
   * Maximum number of claimed but unsettled messages; default 16. By default, `process` adapts it to the handler's
   * speed, between twice `concurrency` and 512.
   */
  readonly prefetch?: number;
  /**
   * The visibility timeout in ms. A message that is not settled within this time is redelivered, unless `extend`
   * restarts the timeout. By default, a message is held for as long as the session lasts.
   */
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

/** What a processor or a task worker asks of its consumer. */
export interface ClaimOptions {
  /** The number of handlers that the consumer supplies, for the worker registry. Default: the prefetch count. */
  readonly concurrency?: number | undefined;
  /** Set for a batch handler, in place of the prefetch count. */
  readonly batchCapacity?: number | undefined;
  /** Which of this client's sends may claim their messages for the consumer (`../eager/eager-consumer.ts`). Default: none. */
  readonly eagerStarts?: "all" | "awaited" | undefined;
  /** Claims only once the buffer runs low, so that small claims do not compete with start writes. */
  readonly claimsInBulk?: boolean;
  readonly settings?: AnnouncedSettings;
  /** Claims messages in the order of their tickets. */
  readonly tickets?: Tickets | undefined;
  /** A limit for all consumers of the queue. */
  readonly limit?: ClaimLimit | undefined;
  /** The consumer's part of a limit for several queues in this process. */
  readonly sharedSlots?: SharedSlots | undefined;
}

export interface ConsumerParts<T> extends ClaimOptions {
  readonly sessions: SessionSource;
  readonly layout: Layout;
  readonly description: string;
  readonly handlers: HandlerState;
  readonly decode: (payload: ByteString) => T;
  /** See `EncryptionMark`. */
  readonly checkReadable?: ((payload: ByteString) => Promise<void> | undefined) | undefined;
  /** Encrypts the reasons of dead letters. */
  readonly encryption?: Encryption | undefined;
  /** A message that has used this many attempts without being settled is dead-lettered. */
  readonly attempts: number;
  /** The number of the last attempt, whether the consumer or its caller enforces the limit. */
  readonly lastAttempt: number;
  /** Returns the rules of a message, if they can differ between messages. */
  readonly rulesOf?: ((value: unknown) => AttemptRules) | undefined;
  /** Checks that the queue's stored settings match this client's. */
  readonly checkSettings: (ctx: OperationContext) => Promise<void>;
}

/** Whether an error stops the consumer, because neither a retry nor a new session can help. */
export function isFatal(error: unknown): boolean {
  const code = (error as { readonly code?: string }).code;
  return code === "CLOSED" || code === "PERMISSION_DENIED" || code === "INVALID_ARGUMENT" || code === "MISMATCH";
}
