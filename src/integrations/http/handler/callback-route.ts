/** The task API's route for the outcome of a long job. `long-job.ts` shows why an acknowledged callback is not lost. */

import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import type { TaskHandle } from "../../../core.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import { LIMITS } from "../../../work/inputs.ts";
import { resultsOfSteps } from "../../../work/operations.ts";
import { ApiError, badRequest } from "../api/errors.ts";
import { jsonReply, type Route, responseSchema } from "../api/route.ts";
import { integer, object } from "../api/shapes.ts";
import { type CallbackPhase, digestOf, messageName, phaseOf, TOKEN } from "./long-job.ts";
import { failure, MAX_SNOOZE_MS, type Outcome } from "./outcome.ts";

interface Report {
  readonly result?: unknown;
  readonly error?: string;
  readonly retry?: unknown;
  readonly snoozeMs?: number;
}

const CHOICES = ["result", "error", "snoozeMs"] as const;

const REPORT = {
  ...object({
    result: { description: "Completes the task." },
    error: { type: "string", minLength: 0, maxLength: LIMITS.messageBytes, description: "Fails the attempt." },
    retry: { description: "With `error`: false fails the task." },
    snoozeMs: integer("Sends the task again after this time, without using an attempt.", 0, MAX_SNOOZE_MS),
  }),
  // `outcomeIn` checks these. From a `oneOf`, OpenAPI Generator makes a model that refuses every value.
  minProperties: 1,
  dependentSchemas: {
    result: { maxProperties: 1 },
    snoozeMs: { maxProperties: 1 },
    retry: { required: ["error"], properties: { retry: { type: "boolean" } } },
  },
};

export const CALLBACK: Route = {
  operationId: "callBack",
  method: "POST",
  path: "/tasks/{type}/{id}/callback",
  summary: "Report the outcome of a long job, with its request's callback.token as the bearer token",
  body: REPORT,
  responses: {
    200: [
      "This outcome is stored, or for a duplicate, an earlier one.",
      responseSchema({ duplicate: { type: "boolean" } }),
    ],
    401: ["The token, the task or its type is unknown."],
    409: ["The attempt is over, or the task was cancelled. The outcome is not used."],
  },
  async access({ type, id, headers }, { types, timeoutMs }) {
    const [digest, served] = [await digestIn(headers), types.get(type)];
    if (served === undefined) throw unknownToken();
    const handle = served.handle(id);
    await checkIssued(handle, digest, { timeoutMs });
    await currentPhase(handle, digest, { timeoutMs });
  },
  async serve({ handle, headers, body, signal }) {
    const [digest, outcome] = [await digestIn(headers), outcomeIn(body as Report)];
    const bytes = Buffer.byteLength(JSON.stringify(outcome));
    if (bytes > LIMITS.messageBytes) {
      const message = `the outcome has ${bytes} bytes, limit is ${LIMITS.messageBytes}: send a reference to the data`;
      throw new ApiError(413, "REQUEST_TOO_LARGE", message);
    }
    const name = messageName(digest);
    const { duplicate } = await handle.send(name, outcome, { id: name, signal });
    if ((await currentPhase(handle, digest, { signal })) !== "closing") return jsonReply(200, { duplicate });
    throw new ApiError(
      503,
      "UNAVAILABLE",
      "the attempt is ending: send the callback again to learn whether it was in time",
    );
  },
};

async function digestIn(headers: Headers): Promise<string> {
  const [, token] = /^Bearer +([\da-f]{64})$/i.exec(headers.get("authorization") ?? "") ?? [];
  if (token === undefined) throw unknownToken();
  return await digestOf(token);
}

function unknownToken(): ApiError {
  const message =
    "the token, the task or its type is unknown: send the request's callback.token as the bearer token, and check that this API serves the type with its codec";
  return new ApiError(401, "UNAUTHENTICATED", message, { "www-authenticate": "Bearer" });
}

/** A 401 would make the service discard its outcome. */
function unreadable(): QuorateError {
  const message = "the steps of a long job cannot be decoded: give this API's task type the workers' codec and keys";
  return new QuorateError("ENCRYPTION_KEY_MISSING", GrpcStatus.failedPrecondition, message);
}

/** The caller is not authorized yet, so this reads only the task's tokens. */
async function checkIssued(handle: TaskHandle<unknown>, digest: string, call: CallOptions): Promise<void> {
  const tokens = await resultsOfSteps(handle, TOKEN, call);
  const digests = tokens.map((token): unknown => Reflect.get(Object(token) as object, "digest"));
  if (!digests.includes(digest)) throw digests.includes(undefined) ? unreadable() : unknownToken();
}

/** @throws ApiError unless the attempt has received a callback, or still may */
async function currentPhase(handle: TaskHandle<unknown>, digest: string, call: CallOptions): Promise<CallbackPhase> {
  const { state, steps = [] } = await handle.status({ ...call, details: true }).catch((error: unknown) => {
    throw hasCode(error, "TASK_UNKNOWN") ? unknownToken() : error;
  });
  const phase = phaseOf(steps, digest);
  if (phase === "unknown") throw unknownToken();
  if (phase === "unreadable") throw unreadable();
  if (state === "cancelled") throw new ApiError(409, "TASK_CANCELLED", "the task was cancelled: discard the outcome");
  if (phase === "received") return phase;
  if (state === "done" || state === "failed") {
    throw new ApiError(409, "TASK_FINISHED", `the task has finished as ${state}: discard the outcome`);
  }
  if (phase === "closed") throw new ApiError(409, "FENCED", "the attempt is over: discard the outcome");
  return phase;
}

function outcomeIn(report: Report): Outcome {
  const { result, error, retry, snoozeMs } = report;
  if (CHOICES.filter((field) => field in report).length !== 1) {
    throw badRequest(`body must have exactly one of the fields ${CHOICES.join(", ")}`);
  }
  if (retry !== undefined && (typeof retry !== "boolean" || error === undefined)) {
    throw badRequest(`body.retry is ${describe(retry)}: send true or false, and only with error`);
  }
  if (error !== undefined) return failure(error || "the job has failed without a reason", retry !== false);
  return snoozeMs === undefined ? { kind: "done", result } : { kind: "snoozed", delayMs: snoozeMs };
}
