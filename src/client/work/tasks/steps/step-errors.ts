/** The errors of steps: stored failures as the handler sees them again, and exceeded limits. */
import { GrpcStatus, isError, QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { NonRetryableError } from "../../non-retryable.ts";
import { MAX_CHUNKED_BYTES, MAX_STEP_BYTES, MAX_STEPS, type Step, type ThrownValue } from "../state/step-format.ts";
import { type TaskError, toTaskError } from "../state/task-error.ts";

const CHILD_STATUS: Readonly<Record<string, GrpcStatus | undefined>> = {
  TASK_FAILED: GrpcStatus.aborted,
  TASK_CANCELLED: GrpcStatus.cancelled,
  TASK_UNKNOWN: GrpcStatus.notFound,
};

/** The classes that every worker has, apart from `QuorateError` and `AggregateError`. */
const CLASSES = new Map<string, new (message: string, options?: { cause: unknown }) => Error>(
  Object.entries({ NonRetryableError, TypeError, RangeError, SyntaxError, ReferenceError, URIError, EvalError }),
);

/** The most characters of JSON that the properties of one error may take. */
const MAX_DATA_LENGTH = 4_096;
const MAX_SUBCLASSES = 8;
const COPIED_ELSEWHERE = new Set(["name", "message", "stack", "cause"]);
const REMEDY = "move the remaining work to a child task, or call task.continueWith() earlier";

/** Returns the fields of a step that has thrown. Never throws. */
export function failureOf(thrown: unknown): Pick<Step, "state" | "error" | "thrown"> {
  const failure = { state: "failed", error: toTaskError(thrown) } as const;
  try {
    return { ...failure, thrown: describe(thrown) };
  } catch {
    // A getter or a proxy threw.
    return failure;
  }
}

function describe(thrown: unknown): ThrownValue {
  if (!isError(thrown) && lengthAsData(thrown, MAX_DATA_LENGTH) <= MAX_DATA_LENGTH) {
    return { value: JSON.parse(JSON.stringify(thrown)) };
  }
  const classes = [...CLASSES, ["QuorateError", QuorateError], ["AggregateError", AggregateError]] as const;
  const [className = "Error"] = classes.find(([, type]) => thrown instanceof type) ?? [];
  // `TaskError` has the code as a string, and it may be inherited.
  const { code } = Object(thrown) as { code?: unknown };
  const own = Object.entries(Object.getOwnPropertyDescriptors(Object(thrown)))
    .filter(([name, { enumerable }]) => enumerable === true && !COPIED_ELSEWHERE.has(name))
    .map(([name, { value }]): [string, unknown] => [name, value]);
  let freeLength = MAX_DATA_LENGTH;
  const fitting = [...own, ["code", code] as const]
    .map(([name, value]) => ({ name, value, length: name.length + lengthAsData(value, MAX_DATA_LENGTH) }))
    .filter(({ length }) => length <= MAX_DATA_LENGTH)
    .sort((a, b) => a.length - b.length)
    .filter(({ length }) => (freeLength -= length + 4) >= 0);
  // Copied now, because the handler may change the error before it is stored.
  const properties = JSON.parse(JSON.stringify(Object.fromEntries(fitting.map(({ name, value }) => [name, value]))));
  return { className, properties, subclasses: subclassNames(thrown, className) };
}

function subclassNames(thrown: unknown, className: string): readonly string[] | undefined {
  if (typeof thrown !== "object" || thrown === null || Array.isArray(thrown)) return undefined;
  const names: string[] = [];
  for (let at = Object.getPrototypeOf(thrown); at !== null; at = Object.getPrototypeOf(at)) {
    const name = String(at.constructor?.name);
    const isBase = name === "Object" || name === className || at === QuorateError.prototype;
    if (isBase || at === NonRetryableError.prototype || names.push(name) === MAX_SUBCLASSES) break;
  }
  return names.length === 0 ? undefined : names;
}

/**
 * Returns about the length of a value as JSON, or more than `maxLength` if it is not plain data. That excludes the request
 * objects of HTTP clients, which hold credentials.
 */
function lengthAsData(value: unknown, maxLength: number): number {
  const isPrimitive = value === null || typeof value === "string" || typeof value === "boolean";
  if (isPrimitive || Number.isFinite(value)) return JSON.stringify(value).length;
  if (typeof value !== "object" || maxLength < 0) return Number.POSITIVE_INFINITY;
  const isPlain = Object.getPrototypeOf(Object.getPrototypeOf(value) ?? {}) === null || !Object.getPrototypeOf(value);
  if (!isPlain && !Array.isArray(value)) return Number.POSITIVE_INFINITY;
  let length = 2;
  for (const [name, field] of Object.entries(value)) {
    if (field === undefined && !Array.isArray(value)) continue;
    length += name.length + 4;
    length += lengthAsData(field, maxLength - length);
    if (length > maxLength) break;
  }
  return length;
}

/** Recreates what a failed step threw. `error-classes.ts` adds the application's own class. */
export function errorOf({ error = { name: "Error", message: "" }, thrown }: Step): unknown {
  return thrown !== undefined && "value" in thrown ? thrown.value : revive(error, thrown);
}

function revive(
  { message, cause, errors, ...fields }: TaskError,
  { className = fields.name, properties = {}, subclasses }: Partial<Exclude<ThrownValue, { value: unknown }>> = {},
): Error {
  const options = cause && { cause: revive(cause) };
  const { code = "" } = fields;
  const error =
    className === "QuorateError"
      ? new QuorateError(code, CHILD_STATUS[code] ?? GrpcStatus.unknown, message, options)
      : className === "AggregateError"
        ? new AggregateError([], message, options)
        : subclasses?.includes("DOMException") === true
          ? domException(message, fields.name, options)
          : new (CLASSES.get(className) ?? Error)(message, options);
  const all = { ...fields, ...(errors && { errors: errors.map((inner) => revive(inner)) }), ...properties };
  for (const [name, value] of Object.entries(all)) {
    const enumerable = !COPIED_ELSEWHERE.has(name);
    Object.defineProperty(error, name, { value, enumerable, writable: true, configurable: true });
  }
  return error;
}

function domException(message: string, name: string, options: { readonly cause: Error } | undefined): Error {
  const error = new DOMException(message, name);
  if (options === undefined) return error;
  return Object.defineProperty(error, "cause", { value: options.cause, writable: true, configurable: true });
}

/** @throws QuorateError `INVALID_ARGUMENT` if a task with this many steps and bytes may start no other */
export function checkCapacity(name: string, steps: number, bytes: number, chunkedBytes: number): void {
  const subject = `the step ${JSON.stringify(name)} cannot start`;
  if (steps >= MAX_STEPS) throw invalidArgument(`${subject}: a task has at most ${MAX_STEPS} steps; ${REMEDY}`);
  checkBytes(subject, bytes);
  checkBytes(subject, chunkedBytes, MAX_CHUNKED_BYTES);
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function checkBytes(subject: string, bytes: number, limit: number = MAX_STEP_BYTES): void {
  if (bytes < limit) return;
  throw invalidArgument(`${subject}: the task's results have ${bytes} bytes, limit is ${limit}; ${REMEDY}`);
}
