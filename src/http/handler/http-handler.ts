/**
 * A task handler that lets a service in any language do the work. It uses only the public methods of the task's context.
 * `endpoint.ts` decides which failures cost an attempt, and `long-job.ts` waits for callbacks.
 */
import { notReady } from "../../client/context/snooze.ts";
import { Signatures } from "../../client/transactions/http/signature.ts";
import { encodeBody, MAX_BYTES } from "../../client/transactions/http/wire.ts";
import type { WorkflowContext } from "../../client/work/tasks/steps/workflow-context.ts";
import { checkOptions, invalidArgument } from "../../shared/arguments/check.ts";
import { describeLoss } from "../../shared/arguments/json.ts";
import { Endpoint } from "./endpoint.ts";
import { type Callback, runLongJob } from "./long-job.ts";
import { type HttpHandlerOptions, httpUrl, OPTIONS } from "./options.ts";
import { type Accepted, errorOf, failure, type Outcome } from "./outcome.ts";

const CALL = "httpHandler";
const DEFAULT_TIMEOUT_MS = 30_000;

/**
 * Returns a task handler that posts each task to `url`, with a signature. The response selects a result, a retry, a snooze
 * or a final failure. While the endpoint is down, tasks wait without using attempts. Create it once, outside any handler.
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * q.tasks.define("resize", httpHandler("https://images.example.com/resize", { secrets })).start({ concurrency: 8 });
 * ```
 */
export function httpHandler<In = unknown, Out = unknown>(
  url: string | URL,
  options: HttpHandlerOptions,
): (input: In, task: WorkflowContext) => Promise<Out> {
  const target = httpUrl(url, CALL, "url");
  const checked = checkOptions(CALL, options, OPTIONS);
  const { timeoutMs = DEFAULT_TIMEOUT_MS, maxResponseBytes = MAX_BYTES } = checked;
  const signatures = new Signatures(checked.secrets);
  const endpoint = new Endpoint(target, signatures, { timeoutMs, maxResponseBytes });
  return async (given, task) => {
    if (typeof task?.fence !== "bigint") {
      throw invalidArgument(`${CALL}: the handler got no task context: pass it to q.tasks.define() or work()`);
    }
    const input = given ?? null;
    const loss = describeLoss(input);
    if (loss !== null) {
      throw invalidArgument(
        `${CALL}: JSON cannot carry the input (${loss}): convert it in a handler that calls this one`,
      );
    }
    const { id, attempt, fence, signal } = task;
    const deliver = (callback?: Callback): Promise<Outcome | Accepted> =>
      endpoint.deliver({ id, signal, body: encodeBody({ id, attempt, fence: String(fence), input, callback }) });
    if (checked.callback)
      return (await runLongJob(task, {
        endpoint: endpoint.name,
        options: checked.callback,
        signatures,
        deliver,
      })) as Out;
    const outcome = await deliver();
    if (outcome.kind === "done") return outcome.result as Out;
    if (outcome.kind === "snoozed") throw notReady(`${endpoint.name} is unavailable or busy`, outcome.delayMs);
    if (outcome.kind === "failed") throw errorOf(outcome, endpoint.name);
    throw errorOf(
      failure("the endpoint responded with 202, but cannot call back: set the option callback", false),
      endpoint.name,
    );
  };
}
