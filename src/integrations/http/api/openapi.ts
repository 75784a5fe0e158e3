/** Generates the OpenAPI document. The API serves it, and the build writes it to `dist/openapi.json`. */

import { WEBHOOKS } from "../handler/webhooks.ts";
import { exactParameters } from "./match.ts";
import type { Settings } from "./options.ts";
import { type Route, responseSchema } from "./route.ts";
import { ROUTES } from "./routes.ts";
import { text } from "./shapes.ts";
import { typedMessages } from "./typed-messages.ts";

const PATH_PARAMETERS = {
  type: { type: "string", minLength: 1, description: "The task type." },
  id: text("The task's ID, which the caller chooses. Not `.` or `..`."),
  name: text("At most 128 bytes. Not `.` or `..`, and not starting with `quorate.`.", 128),
};

const COMMON_RESPONSES: Route["responses"] = {
  400: ["The request is invalid, or an input or message does not match its schema."],
  401: ["The bearer token is missing or wrong."],
  403: ["The caller may not do this."],
  404: ["The task type (`NOT_FOUND`) or the task (`TASK_UNKNOWN`) is unknown."],
  413: ["The body, or an ID or key, is too large."],
  429: ["The backlog is full (`QUEUE_FULL`), or too many waits are open. Retry later."],
  500: ["The server failed."],
  503: ["The call may have taken effect. Repeat it with the same ID."],
};

/** Without `settings`, it describes an API with the default options. */
export function openApiDocument(settings?: Settings): object {
  const typed = typedMessages(settings?.publishMessageSchemas === true ? settings.types.values() : []);
  const idsInQuery = settings?.idsInQuery === true;
  const paths: Record<string, object> = {};
  for (const route of [...ROUTES, ...typed.routes])
    paths[route.path] = { ...paths[route.path], [route.method.toLowerCase()]: operationOf(route, idsInQuery) };
  return {
    openapi: "3.1.0",
    info: {
      title: "Quorate task API",
      version: "1",
      description: "Percent-encode each path parameter, including its slashes. Send integers beyond 2^53 as strings.",
    },
    // Relative to the document, so it is right wherever the API is mounted.
    servers: [{ url: "." }],
    security: [{ bearer: [] }],
    paths,
    webhooks: WEBHOOKS,
    components: {
      securitySchemes: { bearer: { type: "http", scheme: "bearer" } },
      schemas: {
        ...typed.schemas,
        Error: responseSchema({ code: { type: "string" }, message: { type: "string" } }),
        ErrorResponse: responseSchema({ error: { $ref: "#/components/schemas/Error" } }),
      },
    },
  };
}

function operationOf(route: Route, idsInQuery: boolean): object {
  const { operationId, summary, path, query = {}, textQuery = {}, headers = {}, body, responses } = route;
  const texts = [
    ...Object.entries(textQuery).map(([name, description]) => [name, { type: "string", description }] as const),
    ...(idsInQuery ? exactParameters(route) : []).map(
      ([part, name]) => [name, text(`The ${part}, if the path has \`-\` for it. Proxies leave it unchanged.`)] as const,
    ),
  ];
  const parameters = (place: string, schemas: Readonly<Record<string, object>>) =>
    Object.entries(schemas).map(([name, schema]) => ({ name, in: place, required: place === "path", schema }));
  const all: Route["responses"] = {
    ...COMMON_RESPONSES,
    ...(body && { 415: ["Content-Type is not application/json."] }),
    ...responses,
  };
  return {
    // OpenAPI Generator writes a file for each tag, so webhooks with the same tag would overwrite the operations.
    tags: ["tasks"],
    operationId,
    summary,
    parameters: [
      ...parameters("path", PATH_PARAMETERS).filter(({ name }) => path.includes(`{${name}}`)),
      ...parameters("query", query),
      ...parameters("header", headers),
      ...parameters("query", Object.fromEntries(texts)),
    ],
    ...(body && { requestBody: { required: true, content: { "application/json": { schema: body } } } }),
    responses: Object.fromEntries(
      Object.entries(all).map(([status, [description, own, mediaType = "application/json"]]) => {
        const schema = Number(status) >= 400 ? { $ref: "#/components/schemas/ErrorResponse" } : own;
        return [status, { description, ...(schema && { content: { [mediaType]: { schema } } }) }];
      }),
    ),
  };
}
