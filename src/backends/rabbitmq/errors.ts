/** Translates amqplib's errors. */

import { messageOf } from "../../client/context/error-message.ts";
import { authFailed, permissionDenied, unavailable } from "../../client/drivers/errors.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { logOf } from "../../shared/arguments/warning.ts";

/** AMQP reply codes. */
export const ACCESS_REFUSED = 403;
export const NOT_FOUND = 404;
const RESOURCE_LOCKED = 405;
export const PRECONDITION_FAILED = 406;

export function replyCode(error: unknown): unknown {
  return (error as { code?: unknown } | undefined)?.code;
}

export function clientClosed(): QuorateError {
  return new QuorateError("CLOSED", GrpcStatus.cancelled, "the RabbitMQ client is closed: connect again");
}

export function failedPrecondition(message: string, cause?: unknown): QuorateError {
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
}

export function blocked(reason: string): QuorateError {
  return unavailable(`RabbitMQ is blocking publishers (${reason}): free memory or disk space on it`);
}

export function notFound(message: string): QuorateError {
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, message);
}

/** Whether the error says that a queue does not exist. The broker also returns NOT_FOUND if the queue's node is down. */
export function isMissingQueue(error: unknown): boolean {
  return replyCode(error) === NOT_FOUND && messageOf(error).includes("no queue");
}

/** Warns once per subject and problem. */
export function warnAbout(clock: Clock, subject: string, problem: string, cause?: unknown): void {
  const text = `${subject} ${problem}`;
  logOf(clock).warnOnce(
    escapeControls(cause === undefined ? text : `${text}: ${messageOf(cause)}`),
    "QUORATE_RABBITMQ",
    text,
  );
}

export function publishRejected(description: string): QuorateError {
  const message = `RabbitMQ rejected a message for ${description}: check the queue's length limit on the broker, or set timeoutMs to wait for capacity`;
  return new QuorateError("QUEUE_FULL", GrpcStatus.resourceExhausted, message, { retryable: true });
}

export function requestError(description: string, error: unknown): QuorateError {
  if (error instanceof QuorateError) return error;
  const problem = `${description}: ${messageOf(error)}`;
  switch (replyCode(error)) {
    case ACCESS_REFUSED:
      if (problem.includes("in exclusive use")) return unavailable(`${problem}; stop its exclusive consumer`, error);
      return permissionDenied(`${problem}; grant access with rabbitmqctl set_permissions`, error);
    case RESOURCE_LOCKED:
      return unavailable(`${description}: another client has exclusive access; retry when it has finished`, error);
    case PRECONDITION_FAILED:
      return failedPrecondition(`${problem}; check the broker's queues and limits`, error);
    default:
      return unavailable(`${problem}; check that RabbitMQ is running, and retry`, error);
  }
}

export function handshakeError(address: string, vhost: string, error: unknown): QuorateError {
  if (error instanceof QuorateError) return error;
  const server = `RabbitMQ at ${address}`;
  const why = messageOf(error);
  if (why.includes("ACCESS-REFUSED")) {
    return authFailed(`${server} refused the login: check the username and password`, error);
  }
  // The broker refused the virtual host. amqplib drops the broker's explanation, so list the possible causes.
  if (why.includes("Expected ConnectionOpenOk")) {
    const remedy = "check that it exists, the user's permissions on it, and its connection limit";
    return permissionDenied(`${server} refused the virtual host ${JSON.stringify(vhost)}: ${remedy}`, error);
  }
  const remedy = /CERT|SSL|TLS|^UNABLE_TO_/.test(String(replyCode(error)))
    ? "check the TLS certificates, and that the port uses TLS"
    : "check that the server is running, that this is its AMQP port, and whether it requires amqps://";
  return unavailable(`cannot connect to ${server}: ${why}; ${remedy}`, error);
}
