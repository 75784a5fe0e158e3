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
    const text = copier.stringify(copied ?? null);
    if (copier.unreadable !== null) return { problem: `contains a value that cannot be read (${copier.unreadable})` };
    if (typeof text !== "string") return { problem: `is too large or too deeply nested to convert to JSON (${why})` };
    warnLossy(description, `is stored only as far as JSON allows (${why}): use plain data`);
    return text;
  }
}

/**
 * Like `serializeResult`, for one field of an object that it could not convert. Returns null if the field cannot be
 * converted either.
 */
export function serializeField(owner: object, name: string, onlyPrimitive: boolean): string | undefined | null {
  const copier = new Copier();
  const given = copier.read(() => Reflect.get(owner, name));
  if (onlyPrimitive && typeof given === "object" && given !== null) return null;
  return copier.stringify(copier.copy(given, name, [owner]));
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

/** Warns once per `description` that a value is not stored as it was given. */
export function warnLossy(description: string, problem: string): void {
  warnOnce(`${description} ${problem}`, "QUORATE_LOSSY_RESULT", description);
}

/** Makes a plain copy that `JSON.stringify` can serialize without throwing. */
class Copier {
  /** Whether a part of the value was left out because of a limit, or because it belongs to a result that was not stored. */
  isCut = false;
  /** The message of the error for such a result. */
  unreadable: string | null = null;
  readonly #seen = new Set<object>();
  #values = 0;
  #repeats = 0;

  copy(given: unknown, key: string, ancestors: readonly object[]): unknown {
    const toJson = this.read(() => (given as { toJSON?: unknown } | null)?.toJSON);
    const value = typeof toJson === "function" ? this.read(() => toJson.call(given, key)) : given;
    if (typeof value === "bigint") return String(value);
    if (typeof value !== "object" || value === null) return typeof value === "function" ? undefined : value;
    if (ancestors.includes(value)) return undefined;
    const path = [...ancestors, value];
    return this.read(() => {
      const names = Array.isArray(value) ? null : Object.keys(value);
      const { length } = names ?? (value as unknown[]);
      this.#values += length;
      if (this.#seen.has(value)) this.#repeats += length;
      this.#seen.add(value);
      this.isCut ||=
        this.#values > MAX_COPIED_VALUES || this.#repeats > MAX_REPEATED_VALUES || path.length > MAX_COPIED_DEPTH;
      if (this.isCut) return undefined;
      const field = (name: string): unknown => this.read(() => this.copy(Reflect.get(value, name), name, path));
      if (names === null) return Array.from({ length }, (_, at) => field(String(at)));
      return Object.fromEntries(names.map((name) => [name, field(name)]));
    });
  }

  /** Returns null if the copy is not whole, or too long for a string. */
  stringify(copied: unknown): string | undefined | null {
    try {
      return this.isCut ? null : JSON.stringify(copied);
    } catch {
      return null;
    }
  }

  /**
   * Returns undefined if `read` throws, as getters, proxies and `toJSON` can. A part of another result that was not stored
   * must not pass as a field that is merely absent, so it cuts the copy.
   */
  read(read: () => unknown): unknown {
    try {
      return read();
    } catch (error) {
      if (error instanceof QuorateError && error.code === "RESULT_NOT_STORED") {
        this.isCut = true;
        this.unreadable ??= error.message;
      }
      return undefined;
    }
  }
}
