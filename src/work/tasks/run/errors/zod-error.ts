/**
 * Zod 4 has no ordinary classes: `instanceof` reads the set `_zod.traits`, and `ZodError.prototype` is neither an
 * `Error` nor the prototype of what `parse` throws. Its static `init` turns any object into an instance.
 */
import type { ErrorCopy } from "../../format/steps/step-format.ts";

export function isZodCopy({ subclasses = [], details }: Partial<ErrorCopy>): boolean {
  const hadTraits = details?.lost.includes("_zod") || details?.fields.some(([name]) => name === "_zod");
  return /^\$?ZodError$/.test(subclasses[0] ?? "") && hadTraits === true;
}

/** Without the listed class, the copy passes `instanceof`, but lacks methods such as `flatten`. */
export function restoreZodError(error: Error, name: string, listed: object | undefined): void {
  const init: unknown = listed && Reflect.get(listed.constructor, "init");
  if (listed === undefined || typeof init !== "function") {
    Object.defineProperty(error, "_zod", { value: { traits: new Set([name, "$ZodError"]) } });
    return;
  }
  const { issues, message } = Object.getOwnPropertyDescriptors<object>(error);
  Reflect.deleteProperty(error, "_zod");
  // `init` adds the methods to this prototype.
  Object.setPrototypeOf(error, Object.create(Error.prototype, { constructor: { value: listed.constructor } }));
  init(error, issues?.value ?? []);
  if (issues !== undefined) Reflect.defineProperty(error, "issues", issues);
  if (message !== undefined) Reflect.defineProperty(error, "message", message);
}
