/** The fields that are stored of an error that is a value, such as one in the result of `Promise.allSettled`. */

import { isError } from "../../errors.ts";
import { type ClassRegistry, jsonOfInstance } from "./classes.ts";
import { isPlainObject, tagOf } from "./describe.ts";
import {
  CREDENTIAL,
  holdsCredential,
  isCredentialList,
  isHeaders,
  isWithheld,
  keepsEmptyItem,
  keepsHeader,
  RESPONSE_FIELD,
  scalarJsonOf,
} from "./error-filters.ts";
import { gettersOf, lostPartsOf, withLostParts } from "./lost-parts.ts";

/** These are usually not enumerable. */
const INNER = ["cause", "errors", "issues"];
/** The limits of what one error references. */
const MAX_PARTS = 100_000;
const MAX_DEPTH = 32;

const LOST = Symbol("lost");

type Fields = Record<string, unknown>;

/** @param isBare set if one of its enumerable fields cannot be kept */
export function fieldsOfError(error: object, isBare: boolean, classes?: ClassRegistry): Fields {
  const { name, message, code, toJSON } = error as Fields;
  const own: unknown = isBare ? undefined : typeof toJSON === "function" ? toJSON.call(error, "") : error;
  const fields = {
    name,
    message,
    code: typeof code === "object" ? undefined : code,
    ...(typeof own === "object" && own),
  } as Fields;
  const inner = INNER.filter((key) => key in error && !Object.hasOwn(fields, key));
  const lost = lostPartsOf(error);
  return inner.length === 0
    ? fields
    : new Filter(error, classes).copy(
        error,
        inner.filter((key) => !lost.includes(key)),
        fields,
      );
}

/** Copies what an error references, without requests and credentials (`error-filters.ts`). */
class Filter {
  readonly #classes: ClassRegistry | undefined;
  readonly #ancestors: object[];
  #freeParts = MAX_PARTS;

  constructor(error: object, classes: ClassRegistry | undefined) {
    this.#ancestors = [error];
    this.#classes = classes;
  }

  /** Copies the properties `names` to `target`, and marks those that are lost. */
  copy<Target extends object>(source: object, names: readonly string[], target: Target, lost: string[] = []): Target {
    for (const name of names) {
      if (isWithheld(name)) continue;
      const value = this.#field(source, name);
      // Loggers follow the cause of any error.
      if (value === LOST && name === "cause" && isError(source)) Reflect.set(target, name, lostCause(source.cause));
      else if (value === LOST) lost.push(name);
      else Object.defineProperty(target, name, { value, enumerable: true, writable: true, configurable: true });
    }
    return withLostParts(target, lost);
  }

  #field(source: object, name: string): unknown {
    try {
      return this.#value(name, Reflect.get(source, name));
    } catch {
      // A getter or a proxy has thrown.
      return LOST;
    }
  }

  #value(name: string, value: unknown, listName = ""): unknown {
    if (--this.#freeParts < 0 || typeof value === "function" || typeof value === "symbol") return LOST;
    if (typeof value === "string") return holdsCredential(name, value, true) ? LOST : value;
    if (typeof value !== "object" || value === null) return value;
    if (this.#ancestors.includes(value) || this.#ancestors.length >= MAX_DEPTH) return LOST;
    if (isCredentialList(name, value)) return LOST;
    this.#ancestors.push(value);
    try {
      return this.#object(name, value, listName);
    } finally {
      this.#ancestors.pop();
    }
  }

  #object(name: string, value: object, listName: string): unknown {
    if (isError(value)) return this.#error(value);
    const registered = this.#classes?.find(value);
    if (registered !== undefined) return this.#isWhole(name, jsonOfInstance(registered, value), value) ? value : LOST;
    if (tagOf(value) === "Date" && value.constructor.name === "Date") return value;
    const scalar = scalarJsonOf(value);
    if (scalar !== undefined) return this.#value(name, scalar);
    if (Array.isArray(value)) {
      const items = value.length > this.#freeParts ? [LOST] : Array.from(value, (item) => this.#value("", item, name));
      return items.includes(LOST) ? LOST : items;
    }
    if (ArrayBuffer.isView(value)) return LOST;
    const [names, isPlain] = [Object.keys(value), isPlainObject(value)];
    const kept = names.filter((key) => (isHeaders(name) ? keepsHeader(key) : isPlain || RESPONSE_FIELD.test(key)));
    if (kept.length === 0 && !isPlain && !keepsEmptyItem(listName, value)) return LOST;
    const others = isPlain ? lostPartsOf(value) : [...names, ...gettersOf(value)];
    return this.copy(
      value,
      kept,
      {},
      others.filter((key) => !kept.includes(key) && !isWithheld(key)),
    );
  }

  #error(error: Error): Error {
    const names = new Set([...Object.keys(error), ...["code", ...INNER].filter((key) => key in error)]);
    for (const key of ["name", "message", "stack", ...lostPartsOf(error)]) names.delete(key);
    const lost = gettersOf(error).filter((key) => !names.has(key) && !isWithheld(key));
    return this.copy(error, [...names], withTexts(error), lost);
  }

  /** `fromJSON` needs all of an instance's JSON, so one with a credential is lost whole. */
  #isWhole(name: string, json: unknown, instance?: object): boolean {
    if (typeof json !== "object" || json === null) return this.#value(name, json) !== LOST;
    if (json !== instance && !isPlainObject(json) && !Array.isArray(json)) return this.#value(name, json) === json;
    const isKept = ([key, field]: [string, unknown]): boolean =>
      --this.#freeParts >= 0 && (field === null || !CREDENTIAL.test(key)) && this.#isWhole(key, field);
    return Object.entries(json).every(isKept);
  }
}

function withTexts({ name, message }: Pick<Error, "name" | "message">): Error {
  return Object.defineProperty(new Error(String(message)), "name", { value: String(name), configurable: true });
}

/** Stands for a cause that cannot be kept. Reading any property that the original had fails. */
function lostCause(cause: unknown): Error {
  const names =
    typeof cause !== "object" || cause === null || ArrayBuffer.isView(cause)
      ? []
      : [...Object.keys(cause), ...gettersOf(cause)];
  const lost = names.filter((name) => name !== "cause" && !isWithheld(name));
  return withLostParts(withTexts({ name: "Error", message: "this cause was not stored" }), lost);
}
