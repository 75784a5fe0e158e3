/**
 * A task handler that lets a service in any language do the work.
 * `endpoint.ts` decides which failures cost an attempt, and `long-job.ts` waits for callbacks.
 */

import { SINGLE_ENDPOINT } from "../../../client/context/unavailable.ts";
import type { RunningTask } from "../../../core.ts";
import { checkOptions, invalidArgument } from "../../../shared/arguments/check.ts";
import { shownForm } from "../../../shared/arguments/classes.ts";
import { describeLoss } from "../../../shared/arguments/json.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { Signatures } from "../../../transactions/http/signature.ts";
import { encodeBody } from "../../../transactions/http/wire.ts";
import { WrappedRun } from "../../../work/hosting.ts";
import { Endpoint } from "./endpoint.ts";
import { KeyCheck, keyOfCall, keyOfLongJob, refuseInStep } from "./idempotency-key.ts";
import { type Callback, runLongJob } from "./long-job.ts";
import { type HttpHandlerOptions, httpUrl, OPTIONS } from "./options.ts";
import { errorOf, failure, type ResponseOutcome } from "./outcome.ts";

const CALL = "httpHandler";

/**
 * Returns a task handler that posts each task to `url`, with a signature. The response selects a result, a retry, a snooze
 * or a final failure. While the endpoint is down, tasks wait without using attempts. Create it once, outside any handler.
 *
 * Inside a step, pass the step's context as the third argument, so that the request has its own idempotency key.
 * Otherwise the task fails.
 *
 * A failure's reason omits the URL, which is in the error's `cause` on the worker.
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * q.tasks.define("resize", httpHandler("https://images.example.com/resize", { secrets })).start({ concurrency: 8 });
 * ```
 */
export function httpHandler<In = unknown, Out = unknown>(
  url: string | URL,
  options: HttpHandlerOptions,
): (input: In, task: RunningTask, step?: { readonly key: string; readonly signal?: AbortSignal }) => Promise<Out> {
  const target = httpUrl(url, CALL, "url");
  const checked = checkOptions(CALL, options, OPTIONS);
  const signatures = new Signatures(checked.secrets);
  const endpoint = new Endpoint(target, signatures, checked);
  const keyCheck = new KeyCheck(endpoint.name);
  const handler: ReturnType<typeof httpHandler<In, Out>> = async (given, task, third) => {
    if (typeof task?.fence !== "bigint") {
      throw invalidArgument(
        `${CALL}: the handler got no task context: pass it to q.tasks.define() or work(), or inside a step call it with (input, task, step)`,
      );
    }
    const loss = describeLoss(given ?? null);
    if (loss !== null) {
      throw invalidArgument(
        `${CALL}: JSON cannot carry the input (${loss}): convert it in a handler that calls this one`,
      );
    }
    // A long job sends it later.
    const input: unknown = JSON.parse(JSON.stringify(given ?? null, asStored));
    // A wrapper may pass on a third argument of its own.
    const step = typeof third?.key === "string" ? third : undefined;
    if (third !== undefined && step === undefined) {
      warnOnce(
        `${CALL}: the handler's third argument is ignored: give a step's context, or { key } with a string`,
        "QUORATE_HTTP_HANDLER",
      );
    }
    const { id, attempt, fence } = task;
    const signal = step?.signal ?? task.signal;
    const limitKey = new WrappedRun(task).key;
    const post = (key: string, callback?: Callback): Promise<ResponseOutcome> =>
      endpoint.deliver({
        id,
        key,
        limitKey,
        signal,
        body: encodeBody({ id, attempt, fence: String(fence), input, callback }),
      });
    if (checked.callback) {
      return (await runLongJob(task, {
        endpoint: endpoint.name,
        options: checked.callback,
        signatures,
        deliver: (callback, jobId) => post(keyOfLongJob(jobId), callback),
      })) as Out;
    }
    if (step === undefined) refuseInStep(task);
    const key = keyOfCall(task, target, step === undefined ? { input } : { key: step.key });
    // Without a third argument, another input has another key.
    const onFailure = step && keyCheck.admit(task, key, input);
    try {
      return resultOf(await post(key), endpoint.name) as Out;
    } catch (error) {
      onFailure?.();
      throw error;
    }
  };
  return Object.defineProperty(handler, SINGLE_ENDPOINT, { value: true });
}

function resultOf(outcome: ResponseOutcome, endpoint: string): unknown {
  if (outcome.kind === "done") return outcome.result;
  if (outcome.kind === "failed") throw errorOf(outcome, endpoint);
  throw errorOf(
    failure("the endpoint responded with 202, but cannot call back: set the option callback", false),
    endpoint,
  );
}

/** An endpoint gets the JSON that is stored of a registered instance, which may not be its own `toJSON()`. */
function asStored(this: Readonly<Record<string, unknown>>, key: string, afterToJson: unknown): unknown {
  const shown = shownForm(this[key]);
  return Object.is(shown, this[key]) ? afterToJson : shown;
}
