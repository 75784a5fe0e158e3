/** Decides what a caller learns about an error. Any message that could describe the deployment is only logged. */
import { reasonOf } from "../../../client/context/error-message.ts";
import { QuorateError } from "../../../errors.ts";
import { warn } from "../../../shared/arguments/warning.ts";

/** An error whose code and message are meant for the caller. */
export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  readonly headers: Readonly<Record<string, string>>;

  constructor(status: number, code: string, message: string, headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.headers = status === 429 || status === 503 ? { "retry-after": "1", ...headers } : headers;
  }

  toJSON(): { code: string; message: string } {
    return { code: this.code, message: this.message };
  }
}

export function badRequest(message: string): ApiError {
  return new ApiError(400, "INVALID_ARGUMENT", message);
}

export function unavailable(problem: string): ApiError {
  return new ApiError(503, "UNAVAILABLE", `${problem}: the call may have taken effect, so repeat it with the same ID`);
}

/** The library's errors that concern the caller. Without a message here, the library's is passed on. */
const PUBLIC: Readonly<Record<string, readonly [status: number, message?: string]>> = {
  INVALID_ARGUMENT: [400],
  TASK_UNKNOWN: [404, "the task was not found: check its ID; a finished task is kept only for a limited time"],
  TASK_FINISHED: [409],
  TASK_FAILED: [409],
  TASK_CANCELLED: [409],
  REQUEST_UNANSWERED: [409],
  COMPACTED: [410],
  REQUEST_TOO_LARGE: [413, "the store cannot hold this call: send a smaller value, or a shorter ID, name or key"],
  QUEUE_FULL: [429, "the backlog of this task type is full: retry later"],
  RESULT_NOT_STORED: [500, "the value was too large or could not be encoded, so it was not stored"],
};

const TRANSIENT = new Set(["TIMEOUT", "ABORTED", "CLOSED", "SESSION_CLOSED", "OUTCOME_UNKNOWN", "NO_SPACE"]);
const WARN_INTERVAL_MS = 60_000;
const MAX_WARNINGS_PER_INTERVAL = 20;

export class ErrorFilter {
  readonly #warned = new Set<string>();
  #since = 0;

  /** Returns the error to show, and warns about what that hides. */
  expose(error: unknown): ApiError {
    if (error instanceof ApiError) return error;
    const known = error instanceof QuorateError ? error : null;
    const entry = known === null ? undefined : PUBLIC[known.code];
    if (known !== null && entry !== undefined) return new ApiError(entry[0], known.code, entry[1] ?? known.message);
    this.warn(reasonOf(error));
    if (known?.code === "ENCRYPTION_KEY_MISSING") return unavailable("this server cannot decode the task's values");
    if (known !== null && (known.retryable || TRANSIENT.has(known.code)))
      return unavailable("the store is unavailable");
    return new ApiError(500, "INTERNAL", "the server failed: its log has the reason");
  }

  warn(problem: string): void {
    if (performance.now() - this.#since > WARN_INTERVAL_MS) {
      this.#warned.clear();
      this.#since = performance.now();
    }
    if (this.#warned.has(problem) || this.#warned.size >= MAX_WARNINGS_PER_INTERVAL) return;
    this.#warned.add(problem);
    warn(`taskApi: a call failed: ${problem}`, "QUORATE_HTTP_API");
  }
}

/** Runs the function of an option. Whatever it throws is the server's fault, even an error with a public code. */
export async function callOption<T>(name: string, run: () => T | Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (cause) {
    throw new Error(`the option ${name} failed: ${reasonOf(cause)}`, { cause });
  }
}
