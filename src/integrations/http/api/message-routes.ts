/** Sends messages and requests to a task. */

import { hasCode } from "../../../client/context/operation-context.ts";
import type { TaskMessageOptions } from "../../../core.ts";
import { ApiError, unavailable } from "./errors.ts";
import { refuseReserved } from "./match.ts";
import { type Call, jsonReply, type Route, responseSchema } from "./route.ts";
import { integer, object, text } from "./shapes.ts";
import { SUBMISSION, type Submission } from "./task-routes.ts";

interface Message {
  readonly value?: unknown;
  readonly id?: string;
  readonly start?: Submission;
}

const MESSAGE = {
  value: { description: "What the handler receives: at most 256 KiB." },
  id: text("The task handles each ID once, so a call with an ID can be repeated."),
  start: { ...SUBMISSION, description: "If the task's ID is unused, submits this task atomically with the message." },
};

export const SEND: Route = {
  operationId: "sendMessage",
  method: "POST",
  path: "/tasks/{type}/{id}/messages/{name}",
  summary: "Send a message to a task",
  access: "send",
  body: object(MESSAGE),
  responses: {
    200: ["The message is stored, or its ID was sent before.", responseSchema({ duplicate: { type: "boolean" } })],
    409: ["The task has finished."],
  },
  async serve(call) {
    const options = await optionsOf(call);
    // With a signal, a start would wait for capacity instead of reporting a full backlog.
    const limit = options.start === undefined ? { signal: call.signal } : {};
    // Many clients cannot leave a field out, so null is no value.
    const value = (call.body as Message).value ?? undefined;
    const { duplicate } = await call.handle.send(call.name, value, { ...options, ...limit });
    return jsonReply(200, { duplicate });
  },
};

export const REQUEST: Route = {
  operationId: "sendRequest",
  method: "POST",
  path: "/tasks/{type}/{id}/requests/{name}",
  summary: "Send a request to a task, and wait for its reply",
  access: "request",
  query: { waitMs: integer("Waits up to this long for the reply. Default and limit: the server's maxWaitMs.", 1) },
  // Every wait is bounded, and only the ID lets a caller continue one.
  body: object(MESSAGE, "id"),
  responses: {
    200: ["The handler has replied.", responseSchema({ reply: {} })],
    409: ["The task has ended or continued without replying."],
    410: ["The request was handled, but its reply is no longer kept."],
    422: ["The handler has refused the request. The message is its reason."],
    504: ["There is no reply yet, or no capacity for `start`. Repeat the request with the same ID."],
  },
  async serve(call) {
    const options = await optionsOf(call);
    const timeoutMs = Math.min(call.query["waitMs"] ?? Number.POSITIVE_INFINITY, call.settings.maxWaitMs);
    using wait = call.openWait(timeoutMs);
    const [{ value }, timeout] = [call.body as Message, AbortSignal.timeout(timeoutMs)];
    const signal = AbortSignal.any([wait.signal, timeout]);
    try {
      const reply = await call.handle.request(call.name, value, { ...options, signal });
      return jsonReply(200, { reply: reply ?? null });
    } catch (error) {
      if (hasCode(error, "REQUEST_REFUSED")) throw new ApiError(422, "REQUEST_REFUSED", String((error as Error).cause));
      if (wait.signal.aborted) throw unavailable("the server is shutting down");
      if (!timeout.aborted) throw error;
      const message = `no reply within ${timeoutMs} ms: the request may still be handled, so repeat it with the same id`;
      throw new ApiError(504, "OUTCOME_UNKNOWN", message);
    }
  },
};

async function optionsOf(call: Call): Promise<TaskMessageOptions> {
  const { value: _, start, ...options } = call.body as Message;
  // A message with one of the library's IDs would make the library's own message a duplicate.
  refuseReserved("body.id", options.id);
  if (start === undefined) return options;
  const { input, ...requested } = start;
  return { ...options, start: { ...(await call.allowSubmit(requested)), input } };
}
