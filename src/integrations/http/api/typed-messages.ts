/** Describes the schemas of task types' messages and requests for the OpenAPI document. */

import { reasonOf } from "../../../client/context/error-message.ts";
import type { StandardSchema } from "../../../client/kv/standard-schema.ts";
import type { TaskType } from "../../../core.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { messageSchemasOf } from "../../../work/inputs.ts";
import { REQUEST, SEND } from "./message-routes.ts";
import type { Route } from "./route.ts";

interface JsonSchema {
  readonly $schema?: string;
  readonly $defs?: Readonly<Record<string, object>>;
}

/** The part that Standard JSON Schema adds to a Standard Schema. */
interface Convertible {
  readonly jsonSchema?: { input(options: { readonly target: string }): JsonSchema };
}

const COMPONENTS = "#/components/schemas/";

/** Returns special cases of the general routes, which still serve them, and the components that they refer to. */
export function typedMessages(types: Iterable<TaskType<unknown, unknown>>): {
  routes: Route[];
  schemas: Record<string, object>;
} {
  const routes: Route[] = [];
  const schemas: Record<string, object> = {};
  const taken = new Set(["", "error", "errorresponse"]);
  for (const type of types) {
    for (const [name, schema] of messageSchemasOf(type)) {
      const id = uniqueName(`${type.name}_${name}`, taken);
      const description = `the message ${describe(name)} of the task type ${describe(type.name)}`;
      Object.assign(schemas, componentsOf(id, jsonSchemaOf(schema, description), taken));
      for (const { body, ...route } of [SEND, REQUEST]) {
        if (body?.type !== "object" || body.additionalProperties !== false) continue;
        const value = { description: "What the handler receives.", $ref: COMPONENTS + id };
        routes.push({
          ...route,
          operationId: `${route.operationId}_${id}`,
          path: route.path.replace("{type}", encodeURIComponent(type.name)).replace("{name}", encodeURIComponent(name)),
          body: { ...body, properties: { ...body.properties, value } },
        });
      }
    }
  }
  return { routes, schemas };
}

/** Generators change the case and the separators of a name, so those do not tell two names apart. */
function uniqueName(text: string, taken: Set<string>): string {
  for (let count = 1; ; count++) {
    const name = text.replaceAll(/\W+/g, "_") + (count > 1 ? `_${count}` : "");
    const key = name.replaceAll("_", "").toLowerCase();
    if (taken.has(key)) continue;
    taken.add(key);
    return name;
  }
}

function jsonSchemaOf(schema: StandardSchema, description: string): JsonSchema {
  let problem = "it does not implement Standard JSON Schema";
  try {
    const { jsonSchema } = schema["~standard"] as Convertible;
    if (jsonSchema !== undefined) return jsonSchema.input({ target: "draft-2020-12" });
  } catch (error) {
    problem = reasonOf(error);
  }
  const message = `taskApi: openapi.json describes ${description} as any value (${problem}): use a schema that converts to JSON Schema`;
  warnOnce(message, "QUORATE_HTTP_API");
  return {};
}

/** References are relative to the whole document, and generators follow only those to its components. */
function componentsOf(id: string, { $schema: _, $defs = {}, ...root }: JsonSchema, taken: Set<string>): object {
  const components: Record<string, object> = { [id]: root };
  const names = new Map<string, string>();
  for (const [key, definition] of Object.entries($defs)) {
    const name = uniqueName(`${id}_${key}`, taken);
    names.set(`#/$defs/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`, name);
    components[name] = definition;
  }
  const move = (key: string, value: unknown): unknown =>
    key === "$ref" && typeof value === "string"
      ? value.replace(/^#(\/\$defs\/[^/]+)?/, (start) => COMPONENTS + (names.get(start) ?? id))
      : value;
  return JSON.parse(JSON.stringify(components, move)) as object;
}
