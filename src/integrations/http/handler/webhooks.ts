/** Describes the requests of `httpHandler` in the task API's OpenAPI document. */
import { HEADERS } from "../../../transactions/http/wire.ts";
import { responseSchema } from "../api/route.ts";
import { KEY_V2, SIGNATURE_V2 } from "./signed-headers.ts";

const HEADER_MEANINGS = {
  [HEADERS.keyId]: "The ID of the secret.",
  [HEADERS.timestamp]: "Unix milliseconds. Refuse a request that is over a minute off.",
  [HEADERS.timeoutMs]: "How long the worker waits for the response.",
  [KEY_V2]: "Unique to one submission and step, and the same in every attempt. Deduplicate by it.",
  [SIGNATURE_V2]:
    "The hexadecimal HMAC-SHA256 of these values, joined by newlines: `v1`, `POST`, `task-v2`, the URL's path with its query, the timestamp, the idempotency key, and the body's hexadecimal SHA-256.",
};

const TASK = responseSchema(
  {
    id: { type: "string" },
    attempt: { type: "integer", minimum: 1 },
    fence: { type: "string", pattern: "^[0-9]+$", description: "The fencing token, a 64-bit integer." },
    input: {},
  },
  { callback: responseSchema({ url: { type: "string" }, token: { type: "string" }, timeoutMs: { type: "integer" } }) },
);

const OUTAGE = { description: "Tasks wait without using attempts." };
const json = (schema: object): object => ({ "application/json": { schema } });

export const WEBHOOKS: object = {
  task: {
    head: {
      operationId: "probeEndpoint",
      summary: "Sent by httpHandler before each task",
      security: [],
      responses: { 502: OUTAGE, 503: OUTAGE, 504: OUTAGE, default: { description: "The endpoint is up." } },
    },
    post: {
      operationId: "runTask",
      summary: "Sent by httpHandler to run a task",
      security: [],
      parameters: Object.entries(HEADER_MEANINGS).map(([name, description]) => ({
        name,
        description,
        in: "header",
        required: true,
        schema: { type: "string" },
      })),
      requestBody: { required: true, content: json(TASK) },
      responses: {
        200: {
          description: "Completes the task. With an `error` and no result, fails it.",
          content: json(responseSchema({ result: {} })),
        },
        202: { description: "The endpoint will post the outcome to `callback.url`." },
        204: { description: "Completes the task with the result null." },
        ...Object.fromEntries(["3XX", 401, 403, 404, 405, 407, 421].map((status) => [status, OUTAGE])),
        408: { description: "Fails the attempt." },
        429: { description: "Snoozes the task for `Retry-After`." },
        "4XX": { description: "Fails the task." },
        503: { description: "With `Retry-After`, tasks wait without using attempts. Otherwise fails the attempt." },
        "5XX": { description: "Fails the attempt." },
      },
    },
  },
};
