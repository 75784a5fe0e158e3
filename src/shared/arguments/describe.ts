import { HIDDEN_KEY, hasKeyText } from "./secret-text.ts";

const MAX_TEXT_LENGTH = 80;

/**
 * Formats a value for an error message. The text is short, has one line, and omits PEM text and the contents of
 * objects, which may hold secrets.
 */
export function describe(value: unknown): string {
  if (typeof value === "string") {
    if (hasKeyText(value.slice(0, 2 * MAX_TEXT_LENGTH))) return HIDDEN_KEY;
    const quoted = JSON.stringify(value.slice(0, MAX_TEXT_LENGTH)).replace(/[\u007f-\u009f\u2028\u2029]/g, escaped);
    return value.length > MAX_TEXT_LENGTH ? `${quoted}… (${value.length} characters)` : quoted;
  }
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function" || typeof value === "symbol") return `a ${typeof value}`;
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return value.length === 0 ? "an empty array" : "an array";
  const type = isPlainObject(value) ? "object" : value.constructor?.name || "object";
  return `${/^[aeio]/i.test(type) ? "an" : "a"} ${type}`;
}

/** Returns true for a plain object, including one from another realm, such as a Jest sandbox. */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Returns the built-in type tag, such as "Map". Unlike `instanceof`, this works across realms. */
export function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Returns the prototype of the class from which all others of a value derive, such as that of `Date` in its realm. */
export function builtInPrototypeOf<T extends object>(value: T): T {
  return isPlainObject(value) ? value : builtInPrototypeOf(Object.getPrototypeOf(value) as T);
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
