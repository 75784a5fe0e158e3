/**
 * A document of Mongoose or Sequelize has a getter for each field of its model, and its JSON omits those that are not set.
 * Only their getters are called to find that out. Those of others, such as TypeORM's lazy relations, run queries and change
 * their instance.
 */

import { tagOf } from "./describe.ts";
import { missingIn } from "./lost-parts.ts";

/** Where each library keeps a document's values. */
const VALUES = ["_doc", "dataValues"];

/** Returns those of an instance's getters that its JSON may have lost. */
export function withoutUnsetFields(instance: object, json: unknown, getters: readonly string[]): readonly string[] {
  if (typeof json !== "object" || json === null || !VALUES.some((name) => Object.hasOwn(instance, name)))
    return getters;
  // These are Mongoose's own, and some create their value when they are read.
  return missingIn(json, getters).filter((name) => name.startsWith("$") || !isUnset(instance, name));
}

function isUnset(document: object, name: string): boolean {
  try {
    const value: unknown = Reflect.get(document, name);
    if (tagOf(value) === "Promise") (value as { catch(ignore: () => void): void }).catch(() => undefined);
    // Mongoose gives an object for a nested path even if none of its fields is set.
    const nested = value as { readonly $__isNested?: boolean; $isEmpty(): boolean } | null | undefined;
    return value === undefined || (nested?.$__isNested === true && nested.$isEmpty());
  } catch {
    return false;
  }
}
