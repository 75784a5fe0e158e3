/** Translates Kafka's error codes and the exceptions of `@platformatic/kafka`. `UNAVAILABLE` marks retryable errors. */

import { messageOf } from "../../client/context/error-message.ts";
import { authFailed, permissionDenied, unavailable } from "../../client/drivers/errors.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { logOf } from "../../shared/arguments/warning.ts";

export interface ProtocolError {
  readonly id: string;
  readonly message: string;
  readonly canRetry: boolean;
}

/** Errors with which a single bad record can fail its whole batch. */
const BAD_RECORD = ["INVALID_RECORD", "MESSAGE_TOO_LARGE"];

const REMEDIES: Readonly<Record<string, string>> = {
  COORDINATOR_NOT_AVAILABLE:
    "check the brokers; a new cluster needs as many of them as offsets.topic.replication.factor (3 by default)",
  INVALID_SESSION_TIMEOUT:
    "set sessionTtlMs between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms",
  INVALID_REPLICATION_FACTOR: "start more brokers, or lower replicationFactor",
  INVALID_RECORD: "check the topic's configuration (a compacted topic requires a key)",
  MESSAGE_TOO_LARGE: "raise the topic's max.message.bytes, or store the payload externally",
  UNSUPPORTED_COMPRESSION_TYPE: "zstd needs Kafka 2.1 or later; use another compression",
  UNSUPPORTED_FOR_MESSAGE_FORMAT:
    "the topic needs message.format.version 0.11 or later, and a hosted service may not support this compression",
  INCONSISTENT_GROUP_PROTOCOL: "enable the range assignor in the group's other clients, or use another group",
};

export function failedPrecondition(message: string, cause?: unknown): QuorateError {
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
}

export function notFound(message: string): QuorateError {
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, message);
}

export function damaged(description: string, cause: unknown): QuorateError {
  const message = `${description} cannot be read (${messageOf(cause)}): restore the partition, or seek past it`;
  return new QuorateError("MALFORMED", GrpcStatus.dataLoss, message, { cause });
}

export function clientClosed(): QuorateError {
  return new QuorateError("CLOSED", GrpcStatus.cancelled, "the Kafka client is closed: connect again");
}

export function fromProtocol(error: ProtocolError, action: string, detail?: string | null): QuorateError {
  const message = `cannot ${action}: ${error.id} (${detail || error.message})`;
  if (error.id.endsWith("AUTHORIZATION_FAILED")) return permissionDenied(`${message}; grant this user an ACL`, error);
  const remedy = REMEDIES[error.id];
  if (error.canRetry) return unavailable(`${message}; ${remedy ?? "check the brokers, then retry"}`, error);
  if (remedy === undefined) return failedPrecondition(message, error);
  if (!BAD_RECORD.includes(error.id)) return failedPrecondition(`${message}; ${remedy}`, error);
  return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, `${message}; ${remedy}`, { cause: error });
}

/** Whether a broker responded with one of these error codes. */
export function isKafkaError(error: unknown, ...ids: readonly string[]): boolean {
  return error instanceof QuorateError && ids.includes((error.cause as ProtocolError | undefined)?.id ?? "");
}

/** Whether the member must join its group again. */
export function isRebalance(error: unknown): boolean {
  return isKafkaError(error, "REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID");
}

/** A broker's login plugin may quote what it was sent, so a reason with this much of the secret is not shown. */
const QUOTED_LENGTH = 12;
const MAX_REASON_LENGTH = 500;

function safeReason(reason: string | null | undefined, secret: string | undefined): string | undefined {
  if (!reason || secret === undefined) return undefined;
  const checked = reason.slice(0, MAX_REASON_LENGTH + QUOTED_LENGTH);
  for (let at = 0; at <= Math.max(0, secret.length - QUOTED_LENGTH); at++) {
    if (checked.includes(secret.slice(at, at + QUOTED_LENGTH))) return undefined;
  }
  return escapeControls(reason.slice(0, MAX_REASON_LENGTH));
}

/** @param secret the password or token, if the error is that of a login */
export function fromConnection(error: unknown, address: string, secret?: string): QuorateError {
  const chain: (Error & { code?: string; apiId?: string; serverErrorMessage?: string | null })[] = [];
  for (let link = error; isError(link); link = link instanceof AggregateError ? link.errors[0] : link.cause) {
    chain.push(link);
  }
  // The login reports its own errors through the library.
  const own = chain.find((link) => link instanceof QuorateError);
  if (own !== undefined) return own;
  const root = chain.at(-1);
  const why = messageOf(root ?? error)
    .trim()
    .replace(/\.$/, "");
  // Check the root cause, because the library also reports a connection that breaks during the handshake as an
  // authentication error.
  if (root?.code === "PLT_KFK_AUTHENTICATION" || root?.apiId?.includes("SASL")) {
    const remedy = "check the credentials and the mechanism, and that this listener uses SASL";
    const reason = safeReason(root.serverErrorMessage, secret);
    return authFailed(`Kafka at ${address} rejected the login: ${why}${reason ? ` (${reason})` : ""}; ${remedy}`);
  }
  return unavailable(`${address}: ${why}${hintFor(why)}`, root);
}

function hintFor(why: string): string {
  if (why.includes("requires TLS")) return " (use kafkas://)";
  if (why.includes("certificate")) return " (check the tls option)";
  return why.includes("Connection closed") ? " (the broker stopped, or requires TLS or SASL credentials)" : "";
}

export function unconfirmed(cause: unknown): QuorateError {
  const message = `Kafka did not confirm the message, which may or may not be stored (${messageOf(cause)}): publish it again if a duplicate is acceptable`;
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, message, { cause, retryable: false });
}

export function sessionExpired(group: string): QuorateError {
  const message = `the session in ${group} expired: stop processing its messages, another consumer may receive them`;
  return new QuorateError("SESSION_LOST", GrpcStatus.aborted, message, { retryable: true });
}

export function eventLoopBlocked(group: string, blockedMs: number, sessionTtlMs: number): QuorateError {
  const message =
    `the session in ${group} expired because the event loop was blocked for ${Math.round(blockedMs)} ms, ` +
    "so its messages are delivered again without using an attempt: " +
    `move blocking work to a worker thread, or raise sessionTtlMs (${sessionTtlMs})`;
  return new QuorateError("SESSION_LOST", GrpcStatus.aborted, message, { retryable: true });
}

export function warnDeleted(
  clock: Clock,
  { name, id }: { readonly name: string; readonly id: string },
  group: string,
): void {
  logOf(clock).warnOnce(
    `the topic ${name} was deleted, with any messages that ${group} had not processed: the group reads a new topic of that name from its start`,
    "QUORATE_KAFKA_TOPIC_REPLACED",
    `${id} ${group}`,
  );
}

export function letterRefused(offset: string, cause: unknown): QuorateError {
  const message = `the message ${offset} cannot be dead-lettered, so it blocks its key: ${messageOf(cause)}`;
  return cause instanceof QuorateError
    ? new QuorateError(cause.code, cause.status, message, { cause })
    : unavailable(message, cause);
}

export function revoked(group: string): QuorateError {
  const message = `${group} is rebalancing: stop processing this message, another consumer may receive it`;
  return new QuorateError("FENCED", GrpcStatus.failedPrecondition, message);
}
