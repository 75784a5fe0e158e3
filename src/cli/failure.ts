/**
 * How a command ends badly: the exit code and the one line it prints.
 *
 * 0 is success, 1 a call or a running member that failed, 2 a command line, environment or configuration that cannot
 * be used (nothing was started or sent).
 *
 * Verbs that run another command while they hold something hand its exit code on, and keep theirs apart from the usual
 * ones: the numbers are those of sysexits.h and of shells.
 */
import { constants } from "node:os";
import { GrpcStatus, isError, QuorateError } from "../errors.ts";
import { escapeControls } from "../shared/node/control-characters.ts";

export const ExitCode = {
  ok: 0,
  failed: 1,
  usage: 2,
  /** A stored file's contents are damaged or missing. EX_DATAERR. */
  damaged: 65,
  /** The stored file does not exist. EX_NOINPUT. */
  absent: 66,
  /** The cluster could not be reached, or refused; the command was not run. EX_UNAVAILABLE. */
  unavailable: 69,
  /** The stored file does not have the expected revision. EX_CANTCREAT. */
  conflict: 73,
  /** What was held was lost, and the command was ended. EX_IOERR. */
  lost: 74,
  /** It could not be had in time; the command was not run. EX_TEMPFAIL. */
  timedOut: 75,
  /** The command is there, but cannot be run. */
  cannotRun: 126,
  /** There is no such command. */
  notFound: 127,
} as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/** What a shell makes of a signal: 130 for SIGINT. */
export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/** Ends this process with a code of its own; the message, unless it is empty, is printed as it is. */
export class ExitWith extends Error {
  override readonly name = "ExitWith";
  readonly code: number;

  constructor(code: number, message = "") {
    super(message);
    this.code = code;
  }
}

/** The user asked for something that cannot be done as written; `message` names the value and what to do. */
export function usageError(message: string): QuorateError {
  return new QuorateError("USAGE", GrpcStatus.invalidArgument, message);
}

/** A call to a cluster failed, or gave an answer that makes the command fail. */
export function callError(message: string, status: GrpcStatus = GrpcStatus.unknown, cause?: unknown): QuorateError {
  return new QuorateError("CALL", status, message, { cause });
}

/** The exit code for what a command threw. */
export function exitCodeOf(error: unknown): number {
  return error instanceof QuorateError && (error.code === "USAGE" || error.code === "CONFIG")
    ? ExitCode.usage
    : ExitCode.failed;
}

/** What a system error means to a person, by its code. */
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

/** The part of a Node system error that says what it was about. */
interface SystemErrorFields {
  readonly code?: unknown;
  readonly path?: unknown;
  readonly address?: unknown;
  readonly port?: unknown;
}

/** One line for people: no stack, line breaks or control characters. */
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

/** Messages may quote input of any size. The start names the problem and the end the remedy, so both are kept. */
const MAX_CHARS_AT_EACH_END = 2_000;

function flatten(text: string): string {
  const short =
    text.length > 2 * MAX_CHARS_AT_EACH_END
      ? `${text.slice(0, MAX_CHARS_AT_EACH_END)} … ${text.slice(-MAX_CHARS_AT_EACH_END)}`
      : text;
  return escapeControls(short.trim().replace(/\s*[\r\n]+\s*/g, " "));
}
