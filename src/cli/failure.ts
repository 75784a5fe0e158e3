/**
 * Exit codes and one-line error messages of the CLI.
 *
 * 0 means success, and 1 that a request or a running member failed. 2 means that the command line, environment or
 * configuration is invalid, and that nothing was started or sent.
 *
 * Subcommands that run a child command (such as `lock`) exit with the child's code. To be distinguishable from it,
 * their own failures use the codes of sysexits.h and of shells.
 */
import { constants } from "node:os";
import { GrpcStatus, isError, QuorateError } from "../errors.ts";
import { escapeControls } from "../shared/arguments/control-characters.ts";
import { cutAtKeyText } from "../shared/arguments/secret-text.ts";

export const ExitCode = {
  ok: 0,
  failed: 1,
  usage: 2,
  /** A stored file's contents are damaged or missing. EX_DATAERR. */
  damaged: 65,
  /** The stored file does not exist. EX_NOINPUT. */
  absent: 66,
  /** The cluster was unreachable or rejected the request, so the child command was not run. EX_UNAVAILABLE. */
  unavailable: 69,
  /** The stored file does not have the expected revision. EX_CANTCREAT. */
  conflict: 73,
  /** The lock, permit or leadership was lost, and the child command was terminated. EX_IOERR. */
  lost: 74,
  /** The lock, permit or leadership was not acquired in time, so the child command was not run. EX_TEMPFAIL. */
  timedOut: 75,
  /** With `serve --supervised`: restarting the member cannot help. EX_CONFIG. */
  permanent: 78,
  /** The child command exists but cannot be executed. */
  cannotRun: 126,
  /** The child command was not found. */
  notFound: 127,
} as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/** Returns the exit code that a shell reports for a process killed by `signal`, such as 130 for SIGINT. */
export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/** Thrown to exit with a specific code. A non-empty message is printed unchanged to standard error. */
export class ExitWith extends Error {
  override readonly name = "ExitWith";
  readonly code: number;

  constructor(code: number, message = "") {
    super(message);
    this.code = code;
  }
}

/** Creates an error for invalid usage (exit code 2). `message` should name the invalid value and the remedy. */
export function usageError(message: string): QuorateError {
  return new QuorateError("USAGE", GrpcStatus.invalidArgument, message);
}

/** Creates an error for a request that failed, or whose response makes the command fail (exit code 1). */
export function callError(message: string, status: GrpcStatus = GrpcStatus.unknown, cause?: unknown): QuorateError {
  return new QuorateError("CALL", status, message, { cause });
}

/** Returns the exit code for an error that a command threw. */
export function exitCodeOf(error: unknown): number {
  return error instanceof QuorateError && (error.code === "USAGE" || error.code === "CONFIG")
    ? ExitCode.usage
    : ExitCode.failed;
}

/** Returns the line that reports an error that a command threw. It shows no key that was given in place of a path. */
export function errorLine(error: unknown): string {
  return `${exitCodeOf(error) === ExitCode.usage ? "quorate" : "Error"}: ${cutAtKeyText(oneLine(error))}`;
}

/** Human-readable explanations of system error codes. */
const systemReasons: Readonly<Record<string, string>> = {
  EADDRINUSE: "address already in use: stop the process that is using it, or choose another address",
  EADDRNOTAVAIL: "not an address of this machine",
  EACCES: "permission denied: change the permissions, or use a path or port that this user can access",
  EPERM: "operation not permitted for this user",
  EROFS: "on a read-only file system",
  ENOENT: "does not exist",
  ENOTDIR: "part of the path is not a directory",
  EISDIR: "is a directory",
  EEXIST: "already exists",
  ENOSPC: "no space left on the disk",
  EBUSY: "in use by another process",
  ENOTFOUND: "host name not found",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset",
  ETIMEDOUT: "timed out",
  EHOSTUNREACH: "host unreachable",
  ENETUNREACH: "network unreachable",
  EAI_AGAIN: "DNS lookup failed (no response from the name server)",
};

/** The fields of a Node.js system error that identify the failure and the affected path or address. */
interface SystemErrorFields {
  readonly code?: unknown;
  readonly path?: unknown;
  readonly address?: unknown;
  readonly port?: unknown;
}

/** Formats an error as a single line, without a stack trace or control characters. */
export function oneLine(error: unknown): string {
  if (error instanceof AggregateError && error.message === "" && error.errors.length > 0)
    return oneLine(error.errors[0]);
  if (!isError(error)) return flatten(String(error));
  if (error instanceof QuorateError) return flatten(error.message);
  const { code, path, address, port } = error as SystemErrorFields;
  const reason = typeof code === "string" ? systemReasons[code] : undefined;
  if (typeof code !== "string" || reason === undefined)
    return flatten(error.message === "" ? error.name : error.message);
  if (typeof path === "string") return flatten(`${path}: ${reason} (${code})`);
  if (typeof address === "string")
    return `${address}${typeof port === "number" ? `:${port}` : ""}: ${reason} (${code})`;
  return flatten(`${error.message}: ${reason}`);
}

/** Long messages are truncated in the middle, because the start names the problem and the end gives the remedy. */
const MAX_CHARS_AT_EACH_END = 2_000;

function flatten(text: string): string {
  const short =
    text.length > 2 * MAX_CHARS_AT_EACH_END
      ? `${text.slice(0, MAX_CHARS_AT_EACH_END)} … ${text.slice(-MAX_CHARS_AT_EACH_END)}`
      : text;
  return escapeControls(short.trim().replace(/\s*[\r\n]+\s*/g, " "));
}
