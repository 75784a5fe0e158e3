/**
 * Serializes a handler's result or reported data as JSON. The handler has already done its work, so nothing here
 * throws. A value that JSON changes causes one warning per handler. One that cannot be stored whole is not stored, and its
 * readers get an error.
 */

import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { describe } from "./describe.ts";
import { type DateWarning, describeLoss } from "./json.ts";
import { warnOnce } from "./warning.ts";

/** Limits on copying an object graph. Repeated references can make its JSON exponentially larger than the graph. */
const MAX_REPEATED_VALUES = 200_000;
const MAX_COPIED_VALUES = 5_000_000;
const MAX_COPIED_DEPTH = 100;

const encoder = new TextEncoder();

/** A value that was not stored. */
export interface NotStored {
  /** Completes "the result ...", for example "has 9 bytes as JSON, limit is 8". */
  readonly problem: string;
}

/**
 * Returns what `JSON.stringify` returns. Where that throws, a BigInt becomes a decimal string, and a circular reference
 * or a getter that throws is omitted.
 * @param description names the value in the warning: `task "resize": the result`
 */
export function serializeResult(
  value: unknown,
  description: string,
  dates?: DateWarning & { readonly name: string },
): string | undefined | NotStored {
  if (value === undefined) return undefined;
  try {
    const text: string | undefined = JSON.stringify(value);
    const loss = describeLoss(value, dates);
    if (loss !== null) warnLossy(description, `loses data as JSON (${loss}): use plain data`);
    return text;
  } catch (error) {
    const why = isError(error) ? String(error.message).split("\n")[0] : describe(error);
    const copier = new Copier();
    const copied = copier.copy(value, "", []);
    const text = copier.isCut ? undefined : attempt(() => JSON.stringify(copied ?? null));
    if (typeof text !== "string") return { problem: `is too large or too deeply nested to convert to JSON (${why})` };
    warnLossy(description, `is stored only as far as JSON allows (${why}): use plain data`);
    return text;
  }
}

export function tooLarge(bytes: number, maxBytes: number): NotStored {
  return { problem: `has ${bytes} bytes as JSON, limit is ${maxBytes}` };
}

/**
 * Returns the error for the reader of a value that was not stored.
 * @param description names the value: `the result of task 7`
 */
export function resultNotStored(description: string, { problem }: NotStored): QuorateError {
  return new QuorateError("RESULT_NOT_STORED", GrpcStatus.dataLoss, notStoredMessage(description, problem));
}

/** Warns once per `description` that a value is not stored. */
export function warnNotStored(description: string, { problem }: NotStored): void {
  warnOnce(notStoredMessage(description, problem), "QUORATE_LOSSY_RESULT", `${description} is not stored`);
}

function notStoredMessage(description: string, problem: string): string {
  return `${description} was not stored, because it ${problem}; store the data separately and pass a reference`;
}

/** Makes every read of `target[name]` throw `error`, which includes copying `target` and converting it to JSON. */
export function withUnreadable<Target extends object>(target: Target, name: string, error: QuorateError): Target {
  const get = (): never => {
    throw error;
  };
  return Object.defineProperty(target, name, { get, enumerable: true, configurable: true });
}

/** Like `serializeResult`, but shortens a value that it cannot return whole. */
export function stringifyResult(value: unknown, description: string, maxBytes: number = Infinity): string | undefined {
  const text = serializeResult(value, description);
  if (typeof text === "object") return "null";
  if (text === undefined || 3 * text.length <= maxBytes) return text;
  const bytes = byteLength(text);
  if (bytes <= maxBytes) return text;
  warnNotStored(description, tooLarge(bytes, maxBytes));
  return withoutLargestFields(JSON.parse(text), bytes - maxBytes);
}

/** Warns once per `description` that a value is not stored as it was given. */
export function warnLossy(description: string, problem: string): void {
  warnOnce(`${description} ${problem}`, "QUORATE_LOSSY_RESULT", description);
}

/**
 * Replaces the largest fields with null until `excessBytes` are saved, and returns the JSON. This keeps small fields,
 * such as the ID that a compensation needs. Returns "null" if the value is an array or a primitive, or cannot be shrunk
 * enough.
 */
function withoutLargestFields(value: unknown, excessBytes: number): string {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return "null";
  const fields = new Map<string, unknown>(Object.entries(value));
  const sizes = Array.from(fields, ([key, field]) => ({ key, bytes: byteLength(JSON.stringify(field)) }));
  for (const { key, bytes } of sizes.sort((a, b) => b.bytes - a.bytes)) {
    fields.set(key, null);
    excessBytes -= bytes - "null".length;
    if (excessBytes <= 0) return JSON.stringify(Object.fromEntries(fields));
  }
  return "null";
}

/** Makes a plain copy that `JSON.stringify` can serialize without throwing. */
class Copier {
  /** Whether a limit has left out a part of the value. */
  isCut = false;
  readonly #seen = new Set<object>();
  #values = 0;
  #repeats = 0;

  copy(given: unknown, key: string, ancestors: readonly object[]): unknown {
    const toJson = attempt(() => (given as { toJSON?: unknown } | null)?.toJSON);
    const value = typeof toJson === "function" ? attempt(() => toJson.call(given, key)) : given;
    if (typeof value === "bigint") return String(value);
    if (typeof value !== "object" || value === null) return typeof value === "function" ? undefined : value;
    if (ancestors.includes(value)) return undefined;
    const path = [...ancestors, value];
    return attempt(() => {
      const names = Array.isArray(value) ? null : Object.keys(value);
      const { length } = names ?? (value as unknown[]);
      this.#values += length;
      if (this.#seen.has(value)) this.#repeats += length;
      this.#seen.add(value);
      this.isCut ||=
        this.#values > MAX_COPIED_VALUES || this.#repeats > MAX_REPEATED_VALUES || path.length > MAX_COPIED_DEPTH;
      if (this.isCut) return undefined;
      const field = (name: string): unknown => attempt(() => this.copy(Reflect.get(value, name), name, path));
      if (names === null) return Array.from({ length }, (_, at) => field(String(at)));
      return Object.fromEntries(names.map((name) => [name, field(name)]));
    });
  }
}

/** Returns undefined if `read` throws, as getters, proxies and `toJSON` can. */
function attempt(read: () => unknown): unknown {
  try {
    return read();
  } catch {
    return undefined;
  }
}

function byteLength(text: string): number {
  return encoder.encode(text).length;
}
