/** Submits, reads and cancels a task. */

import { hasCode } from "../../../client/context/operation-context.ts";
import type { TaskStatus } from "../../../core.ts";
import { rejectUnique } from "../../../work/inputs.ts";
import { isUndecoded, readGroupStatuses } from "../../../work/operations.ts";
import { wholeJson } from "./json.ts";
import type { TaskApiSubmitOptions } from "./options.ts";
import { type Call, jsonReply, type Reply, type Route, responseSchema } from "./route.ts";
import { integer, LABELS, object, type Shape, text } from "./shapes.ts";
import { readsOf } from "./task-reads.ts";

export type Submission = TaskApiSubmitOptions & { readonly input?: unknown };

/** 50 years, so that the sum of both delays is within the library's limit. */
const MAX_DELAY_MS = 1_577_880_000_000;

/** `attempts` would override the type's limit, and `after` would reach tasks that the caller may not read. */
export const SUBMISSION: Shape = object({
  input: { description: "The handler's input. It must match the task type's schema." },
  delayMs: integer("Delays the start.", 0, MAX_DELAY_MS),
  priority: integer("0 starts first. Default: 5.", 0, 9),
  key: text("Subjects the task to its type's per-key limits."),
  affinity: text("Routes tasks with the same value to one worker."),
  queueMs: integer("Fails the task if it waits this long for a worker.", 0, MAX_DELAY_MS),
  labels: LABELS,
});

const REFERENCE = { type: { type: "string" }, id: { type: "string" } };
const SUBMITTED = responseSchema({ ...REFERENCE, duplicate: { type: "boolean" } });

export const SUBMIT: Route = {
  operationId: "submitTask",
  method: "PUT",
  path: "/tasks/{type}/{id}",
  summary: "Submit a task, unless its ID is in use",
  access: "submit",
  body: SUBMISSION,
  responses: {
    200: ["The ID is in use. That task keeps its input and options.", SUBMITTED],
    201: ["The task was submitted.", SUBMITTED],
  },
  async serve(call) {
    const duplicate = await submit(call);
    return jsonReply(duplicate ? 200 : 201, { type: call.type.name, id: call.handle.id, duplicate });
  },
};

/** Returns whether the ID was in use. */
async function submit(call: Call): Promise<boolean> {
  const { type, handle } = call;
  const { input, ...requested } = call.body as Submission;
  const options = await call.allowSubmit(requested);
  rejectUnique("submitOptions", options, "over HTTP");
  try {
    // With a signal or a timeout, this would wait for capacity instead of reporting a full backlog.
    return (await type.submit(input, { ...options, id: handle.id })).duplicate;
  } catch (error) {
    if (!hasCode(error, "QUEUE_FULL")) throw error;
    // A repeated call must not be told that its task was refused.
    await checkExists(call).catch((reading: unknown) => {
      throw hasCode(reading, "TASK_UNKNOWN") ? error : reading;
    });
    return true;
  }
}

/** @throws QuorateError `TASK_UNKNOWN` */
export function checkExists(call: Call): Promise<void> {
  return readsOf(call).next("exists", call, async (signal) => {
    await call.handle.status({ signal });
  });
}

const COUNT = { type: "integer" };
const GROUP = responseSchema({
  name: { type: "string" },
  total: COUNT,
  unfinished: COUNT,
  done: COUNT,
  failed: COUNT,
  cancelled: COUNT,
});

export const STATUS: Route = {
  operationId: "getTask",
  method: "GET",
  path: "/tasks/{type}/{id}",
  summary: "Read a task's status, or wait for its outcome",
  access: "status",
  query: { waitMs: integer("Waits up to this long for the task to finish. The server may respond earlier.") },
  responses: {
    200: [
      "The status. If the task has not finished, call again.",
      responseSchema(
        {
          ...REFERENCE,
          state: { type: "string", enum: ["waiting", "blocked", "running", "done", "failed", "cancelled"] },
          error: {
            description: "Why a finished task has no result.",
            oneOf: [{ $ref: "#/components/schemas/Error" }, { type: "null" }],
          },
        },
        {
          result: { description: "Null unless the task is done. Absent if the result cannot be sent whole." },
          attempts: { type: "integer" },
          postponed: {
            description: "Why the last worker that took the task could not run it. The task waits for one that can.",
            oneOf: [{ $ref: "#/components/schemas/Error" }],
          },
          progress: { description: "An unfinished task's last report, if it can be sent whole." },
          groups: { description: "The counts of each group's members, if it has groups.", type: "array", items: GROUP },
        },
      ),
    ],
  },
  async serve(call) {
    const waitMs = Math.min(call.query["waitMs"] ?? 0, call.settings.maxWaitMs);
    const first = await readStatus(call);
    if (waitMs === 0 || first.isFinished) return first.reply();
    using wait = call.openWait(waitMs);
    const timer = setTimeout(() => wait[Symbol.dispose](), waitMs);
    const [waited] = await Promise.allSettled([readsOf(call).outcome(call, wait.signal)]);
    clearTimeout(timer);
    const latest = await readStatus(call);
    if (waited.status === "rejected" && waited.reason !== wait.signal.reason && !latest.isFinished) {
      // A task that has failed may have been retried since.
      if (!hasCode(waited.reason, "TIMEOUT", "ABORTED", "TASK_FAILED")) throw waited.reason;
    }
    return latest.reply();
  },
};

/** A worker's reason can name internal hosts and files, or quote another caller's task. A changed path concerns only this task. */
function publicPostponement({ code, message }: NonNullable<TaskStatus<unknown>["postponed"]>): object {
  return { code, message: code === "CHANGED_PATH" ? message : "the task cannot run now, and will be tried again" };
}

function readStatus(call: Call): Promise<{ readonly isFinished: boolean; readonly reply: () => Reply }> {
  return readsOf(call).next("status", call, async (signal) => {
    const status = await call.handle.status({ signal });
    const reply = readsOf(call).copies(call, await statusReply({ ...call, signal }, status));
    return { isFinished: isFinished(status), reply };
  });
}

async function statusReply({ handle, signal, errors }: Call, status: TaskStatus<unknown>): Promise<Reply> {
  const attempts = "attempts" in status ? status.attempts : undefined;
  // Read after the status, so that the counts are no older than the outcome.
  const { groups } = await readGroupStatuses(handle, { signal });
  const reply = (fields: object): Reply =>
    jsonReply(200, {
      type: handle.type,
      id: handle.id,
      state: status.state,
      attempts,
      postponed: status.postponed && publicPostponement(status.postponed),
      // The caller may have no access to the members' type.
      groups: groups?.map(({ type: _type, prefix: _prefix, ...shown }) => shown),
      result: null,
      error: null,
      ...fields,
    });
  switch (status.state) {
    case "blocked":
      return reply({});
    case "waiting":
    case "running":
      return reply(isSendable(status.progress) ? { progress: status.progress } : {});
    case "failed":
      return reply({ error: { code: "TASK_FAILED", message: status.reason } });
    case "cancelled":
      return reply({ error: { code: "TASK_CANCELLED", message: "the task was cancelled" } });
    case "done":
      try {
        // A status has the stored form of a value that cannot be decoded or verified, for which `result()` throws.
        return reply({ result: (await handle.result({ signal })) ?? null });
      } catch (thrown) {
        signal.throwIfAborted();
        const error = errors.expose(thrown);
        if (error.status !== 500) throw error;
        return reply({ result: undefined, error });
      }
  }
}

function isFinished({ state }: TaskStatus<unknown>): boolean {
  return state === "done" || state === "failed" || state === "cancelled";
}

function isSendable(value: unknown): boolean {
  try {
    wholeJson(value);
    return !isUndecoded(value);
  } catch {
    return false;
  }
}

export const CANCEL: Route = {
  operationId: "cancelTask",
  method: "POST",
  path: "/tasks/{type}/{id}/cancel",
  summary: "Cancel a task and its unfinished children",
  access: "cancel",
  responses: {
    200: [
      "`cancelled` is false if the task is done or cancelled, or its cleanup has failed.",
      responseSchema({ cancelled: { type: "boolean" } }),
    ],
  },
  serve: async ({ handle, signal }) => jsonReply(200, { cancelled: await handle.cancel({ signal }) }),
};
