/** The JSON Schemas of requests. The same objects validate a call and describe it in the OpenAPI document. */

import { MAX_PART_LENGTH } from "../../../client/kv/names.ts";
import { describe, isPlainObject } from "../../../shared/arguments/describe.ts";
import { hasReservedKey, LIMITS, taskLabels } from "../../../work/inputs.ts";
import { badRequest } from "./errors.ts";

export type Shape = { readonly description?: string } & (
  | { readonly type?: undefined }
  | { readonly type: "boolean" }
  | { readonly type: "integer"; readonly minimum: number; readonly maximum: number }
  | { readonly type: "string"; readonly minLength: number; readonly maxLength: number }
  | {
      readonly type: "object";
      readonly properties: Readonly<Record<string, Shape>>;
      readonly required: readonly string[];
      readonly additionalProperties: false;
    }
  | {
      readonly type: "object";
      readonly maxProperties: number;
      readonly propertyNames: { readonly pattern: string };
      readonly additionalProperties: Shape;
    }
);

export function integer(description: string, minimum = 0, maximum: number = Number.MAX_SAFE_INTEGER): Shape {
  return { type: "integer", minimum, maximum, description };
}

export function text(description: string, maxLength: number = MAX_PART_LENGTH): Shape {
  return { type: "string", minLength: 1, maxLength, description };
}

export function object(properties: Readonly<Record<string, Shape>>, ...required: readonly string[]): Shape {
  return { type: "object", properties, required, additionalProperties: false };
}

export const LABELS: Shape = {
  type: "object",
  maxProperties: LIMITS.labels,
  propertyNames: { pattern: LIMITS.labelName.source },
  additionalProperties: text(`At most ${LIMITS.labelBytes} bytes.`, LIMITS.labelBytes),
  description: "Short strings by name, by which the task can be found. They are not encrypted.",
};

const OWN_ROUTE = "the URL's ID selects the task, so call submit() in a route of your own";
/** Options of the library that no request can have, with the cause. */
const UNSUPPORTED: ReadonlyMap<string, string> = new Map([
  ["debounce", OWN_ROUTE],
  ["unique", OWN_ROUTE],
  ["whenEnded", "set it in the task type's workers"],
]);

/** Unlike the library's checks, this converts nothing, so a caller cannot fill the server's log with warnings. */
export function checkShape(shape: Shape, value: unknown, name: string): void {
  const wrong = (expected: string): Error => badRequest(`${name} is ${describe(value)}: send ${expected}`);
  switch (shape.type) {
    case "boolean":
      if (typeof value === "boolean") return;
      throw wrong("true or false");
    case "integer":
      if (Number.isInteger(value) && Number(value) >= shape.minimum && Number(value) <= shape.maximum) return;
      throw wrong(`a whole number from ${shape.minimum} to ${shape.maximum}`);
    case "string":
      if (typeof value === "string" && value.length >= shape.minLength && value.length <= shape.maxLength) return;
      throw wrong(`a string of ${shape.minLength} to ${shape.maxLength} characters`);
    case "object": {
      if (shape.additionalProperties !== false) return void taskLabels(value, "the request", name);
      const fields = Object.keys(shape.properties);
      if (typeof value !== "object" || value === null || !isPlainObject(value))
        throw wrong(`an object { ${fields.join(", ")} }`);
      const unknown = Object.keys(value).find((field) => !fields.includes(field));
      if (unknown !== undefined) {
        const remedy = UNSUPPORTED.get(unknown) ?? `the fields are ${fields.join(", ")}`;
        throw badRequest(`${name} has the unknown field ${describe(unknown)}: ${remedy}`);
      }
      for (const [field, inner] of Object.entries(shape.properties)) {
        if (Object.hasOwn(value, field)) checkShape(inner, Reflect.get(value, field), `${name}.${field}`);
        else if (shape.required.includes(field)) throw badRequest(`${name}.${field} is missing: add it`);
      }
      return;
    }
    case undefined:
      if (hasReservedKey(value)) throw badRequest(`${name} has a key that is reserved for codecs: rename the key`);
  }
}
