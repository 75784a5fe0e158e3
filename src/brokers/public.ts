/** The exports shared by every message broker's entry point, in addition to its own `connect`. */

export type { RetryOptions } from "../client/connection/retry-policy.ts";
export type { CallOptions, StoreState } from "../client/connection/store.ts";
export { SnoozeError, snooze } from "../client/context/snooze.ts";
export { UnavailableError, type UnavailableOptions, unavailable } from "../client/context/unavailable.ts";
export type { StatusProvider } from "../client/coordination/interfaces.ts";
export { bytes, type Codec, type Encoded, json, text } from "../client/kv/codec.ts";
export type { BuiltInErrorCode, ErrorCode } from "../error-codes.ts";
export { QuorateError } from "../errors.ts";
export type * from "../work/api/interfaces.ts";
export type { ReceiveOptions } from "../work/api/interfaces.ts";
export type {
  Published,
  PublishOptions,
  TopicDeadLetter,
  TopicFrom,
  TopicGroupOptions,
  TopicLag,
} from "../work/api/topic-types.ts";
export {
  type Relay,
  type RelayOptions,
  type RelayPublisher,
  type RelayTarget,
  relay,
} from "../work/forwarding/relay.ts";
export type { ShutdownPolicy } from "../work/handlers/attempts/life-cycle.ts";
export type { HandlerRetry, RetryFunction } from "../work/handlers/handler-retry.ts";
export type { MessageFailed } from "../work/handlers/message-failures.ts";
export { NonRetryableError } from "../work/handlers/non-retryable.ts";
