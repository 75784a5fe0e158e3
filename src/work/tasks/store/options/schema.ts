/** The schemas of a task type's messages and requests. */

import { type StandardSchema, standardSchema } from "../../../../client/kv/standard-schema.ts";
import { badValue, type Rule } from "../../../../shared/arguments/check.ts";
import { isPlainObject } from "../../../../shared/arguments/describe.ts";

/** The option `messages`, by the name of the message or request. */
export type MessageSchemas = ReadonlyMap<string, StandardSchema>;

export const schemasByName: Rule = (value, call, name) => {
  if (typeof value !== "object" || value === null || !isPlainObject(value) || "~standard" in value) {
    throw badValue(value, call, name, "give an object with a schema for each name, such as { approval: z.boolean() }");
  }
  for (const [key, schema] of Object.entries(value)) standardSchema(schema, call, `${name}.${key}`);
  return value;
};
