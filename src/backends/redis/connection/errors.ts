/** Translates socket errors and Redis error replies into the codes that `RedisConnection.run` documents. */

import { unavailable } from "../../../client/drivers/errors.ts";
import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { GrpcStatus, isError, QuorateError } from "../../../errors.ts";

/**
 * Matches the prefixes that wrap an error reply. Redis 6 wraps an error that a script raised, and ioredis wraps the
 * last error of a series of attempts.
 */
const WRAPPER =
  /^(?:ERR Error running script \(.*?\): (?:@user_script: ?\d+: )+-?(?=[A-Z]{3})|(?:Too many Cluster redirections|All sentinels are unreachable).*?: (?:\w*Error: )?)/;
/**
 * Matches the upper-case code that starts a Redis error reply, or one of Envoy's replies, which have none. The client
 * libraries' own error messages do not start with an upper-case word.
 */
const REPLY =
  /^(?:[A-Z]{3,} |no upstream host|upstream (?:failure|protocol error)|unsupported command|invalid request)/;
/** Matches temporary refusals by the server, and the replies of twemproxy and Envoy for a command that was not sent. */
const NOT_RUN =
  /^(?:LOADING|BUSY|TRYAGAIN|CLUSTERDOWN|MASTERDOWN|NOREPLICAS|READONLY|MISCONF|MOVED|ASK|NOSCRIPT) |^ERR (?:max number of clients|Connection refused)|^no upstream host/;
/**
 * Matches the error for a script that accessed a missing key in a migrating slot. Redis keeps the writes that the
 * script had already made.
 */
const INTERRUPTED = /^ERR .*(?:non local key|during rehashing)/;
const AUTHENTICATION = /^(?:NOAUTH|WRONGPASS) |^ERR (?:AUTH|invalid password|Client sent AUTH)/;
const PERMISSION = /^NOPERM |^ERR .*(?:ACL failure|The user executing the script)/;
/** Matches the replies of a server, proxy or hosted service that lacks a feature. */
const UNSUPPORTED =
  /^(?:CROSSSLOT|NOPROTO) |^invalid request|(?:unknown|unsupported) (?:sub)?command|not (?:supported|allowed)|bad lua script|same slot/i;
/** Matches a failure of the script itself, and other errors that a retry cannot fix. */
const REJECTED = /^DENIED |user_script|^ERR (?:DB index|invalid|wrong number|syntax|value is|Protocol error)/;
const TLS_CODE = /CERT|^ERR_(?:SSL|OSSL|TLS)|^UNABLE_TO_/;
const CERTIFICATE_CODE = /CERT|^UNABLE_TO_/;
/** Patterns of error replies that mean the URL names the wrong topology, each with its remedy. */
const WRONG_TOPOLOGY: readonly (readonly [RegExp, string])[] = [
  [/^ERR unknown command .SENTINEL/, "it is not a sentinel, so give the sentinels' addresses or use redis://"],
  [/^ERR unknown command .(?:SELECT|CLUSTER)/, "if it is a sentinel, use redis+sentinel://host:port/mymaster"],
  [/^ERR .*cluster support disabled/, "it is not a Cluster node, so remove +cluster from the URL"],
];

/** The cause with which a link is closed when its server stops responding. */
export class ServerSilentError extends Error {}

/** The cause of a failure to connect if either side rejected a certificate. */
export class CertificateError extends Error {}

/** Returns the text of the Redis error reply in `error` or its causes, or null if Redis did not reply. */
export function replyOf(error: unknown): string | null {
  if (!isError(error)) return null;
  if (error instanceof QuorateError) return replyOf(error.cause);
  // Strip the arguments that Redis repeats in its reply to an unknown command, because they may include a password.
  const text = error.message.replace(WRAPPER, "").replace(/, with args beginning with.*/s, "");
  return REPLY.test(text) && !("code" in error) ? text : replyOf(error.cause);
}

/** Converts an error reply of `server` to a `QuorateError`. */
export function errorFromReply(server: string, reply: string): QuorateError {
  // The library's error is not used as the cause, because ioredis attaches the arguments of AUTH to it.
  const cause = new Error(reply);
  const error = (code: string, status: GrpcStatus, remedy?: string): QuorateError =>
    new QuorateError(code, status, `${server} replied "${reply}"${remedy === undefined ? "" : `; ${remedy}`}`, {
      cause,
    });
  if (NOT_RUN.test(reply)) return error("UNAVAILABLE", GrpcStatus.unavailable);
  if (INTERRUPTED.test(reply)) return outcomeUnknown(server, "a slot migration interrupted the script");
  if (AUTHENTICATION.test(reply)) {
    const settings = server.startsWith("Sentinel")
      ? "sentinelUsername and sentinelPassword"
      : "the username and password";
    return error("AUTH_FAILED", GrpcStatus.invalidArgument, `authentication failed, check ${settings}`);
  }
  if (PERMISSION.test(reply)) {
    return error("PERMISSION_DENIED", GrpcStatus.permissionDenied, "grant the ACL rules in docs/backends/redis.md");
  }
  if (reply.startsWith("OOM "))
    return error("NO_SPACE", GrpcStatus.resourceExhausted, "free memory or raise maxmemory");
  if (reply.startsWith("WRONGTYPE ")) {
    return error("MISMATCH", GrpcStatus.failedPrecondition, "the key holds other data, use another name");
  }
  const remedy = WRONG_TOPOLOGY.find(([pattern]) => pattern.test(reply))?.[1];
  if (remedy !== undefined) return error("CONFIG", GrpcStatus.invalidArgument, remedy);
  if (UNSUPPORTED.test(reply)) {
    const needs = "Quorate needs Redis 6.2 or later, with Lua scripts and the commands in docs/backends/redis.md";
    return error("UNIMPLEMENTED", GrpcStatus.unimplemented, needs);
  }
  if (REJECTED.test(reply)) return error("DATABASE_REFUSED", GrpcStatus.aborted);
  // Proxies and hosted services report timeouts, failovers and throttling in their own words. A proxy may already have
  // forwarded the command.
  return error("OUTCOME_UNKNOWN", GrpcStatus.unknown);
}

/** Creates the error for a command that was not sent, because `cause` ended the connection. */
export function notConnected(server: string, cause: unknown): QuorateError {
  if (cause instanceof QuorateError && cause.code === "AUTH_FAILED") return cause;
  const reply = replyOf(cause);
  if (reply !== null) return errorFromReply(server, reply);
  const reason = reasonOf(cause);
  const code = (cause as NodeJS.ErrnoException | undefined)?.code ?? "";
  if (TLS_CODE.test(code)) {
    const remedy =
      code === "ERR_TLS_CERT_ALTNAME_INVALID"
        ? "add that name or address to the certificate, or set tls.serverName (servername on your own client) to one that it has"
        : "check the certificates, and that the port uses TLS";
    const marker = CERTIFICATE_CODE.test(code) ? new CertificateError(reason) : undefined;
    return unavailable(`TLS with ${server} failed (${reason}); ${remedy}`, marker);
  }
  if (/RESP type|Protocol error/.test(reason)) {
    return unavailable(
      `the response of ${server} is not in the Redis protocol; check the port, and use rediss:// if it requires TLS`,
    );
  }
  if (/ECONNRESET|EPIPE|closed unexpectedly/.test(reason)) {
    return unavailable(
      `${server} closed the connection (${reason}); ` +
        "if it requires TLS, use rediss:// and check the client certificate; " +
        "if it is a proxy, check that it supports EVAL, and the AUTH, SELECT or HELLO that your settings need",
    );
  }
  return unavailable(`cannot reach ${server}: ${reason}`, cause instanceof ServerSilentError ? cause : undefined);
}

/** Returns a one-line description of a socket error. */
export function reasonOf(cause: unknown): string {
  if (cause instanceof AggregateError) return cause.errors.map(reasonOf).join(", ");
  if (!isError(cause)) return String(cause);
  return "reason" in cause && typeof cause.reason === "string" ? cause.reason : cause.message || cause.name;
}

export function outcomeUnknown(server: string, reason: string): QuorateError {
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, `a command to ${server} may have run: ${reason}`);
}

export function misconfigured(message: string): QuorateError {
  return new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

export function closed(): QuorateError {
  return new QuorateError("CLOSED", GrpcStatus.cancelled, "the Redis client is closed; connect again");
}

/** Whether the server exists but is not ready: it is silent, or replies with LOADING, for example. */
export function isNotReady(error: unknown): boolean {
  return isTransient(error) && (replyOf(error) !== null || (error as Error).cause instanceof ServerSilentError);
}
