/** Retries the failed task of a program, as an operator would. */
import type { QuorateError, TaskHandle, TaskRetryOptions, TaskStep } from "../../../src/index.ts";
import { executionIn } from "./errors.ts";
import { type History, type Retry, ROOT_ID } from "./history.ts";
import { REFUSAL } from "./rules/refusals.ts";

const ADVICE = /retry\(\{ from: (\{.*?\}) \}\)/;

type Choice = Omit<Retry, "time"> & { readonly options?: TaskRetryOptions };

const KEEP_STEPS: Choice = { from: undefined, keepsSteps: true, options: { keepSteps: true } };

/** Follows the failure's advice, or else takes the next planned retry. Returns whether the task runs again. */
export async function retryTask(
  root: TaskHandle<string>,
  history: History,
  failure: string,
  planned: { readonly from?: number }[],
): Promise<boolean> {
  const previous = history.retries.at(-1);
  const advice = previous && !previous.isAdvised ? advised(history, failure, previous.time) : null;
  if (advice === null && planned.length === 0) return false;
  return await attempt(root, history, advice ?? (await fromLabel(root, history, planned.shift()?.from)));
}

/** If the call is refused as ambiguous, makes the one that the error names. */
async function attempt(root: TaskHandle<string>, history: History, { options, ...retry }: Choice): Promise<boolean> {
  const form = retry.from ? ` from ${retry.from.id ?? "the advised step"}` : options ? " with keepSteps" : "";
  history.retries.push({ ...retry, time: history.note(`RETRY${form}`) });
  try {
    if (await root.retry(options)) return true;
    // A cancellation or a rewind has reopened the task first, so this call has discarded nothing.
    history.note("RETRY gives false");
    history.retries.pop();
    return false;
  } catch (error) {
    const { code, message } = error as QuorateError;
    if (code !== "INVALID_ARGUMENT" && !REFUSAL.test(message)) throw error;
    history.note(`REFUSED: ${message}`);
    history.retries.pop();
    history.refusedRetries.push({
      text: message,
      isAdvised: retry.isAdvised === true,
      isPlain: !options,
      keepsSteps: retry.keepsSteps === true,
    });
    if (!REFUSAL.test(message) || retry.isAdvised) return false;
    const next = !options && message.includes("keepSteps") ? KEEP_STEPS : advised(history, message, Infinity);
    return next !== null && (await attempt(root, history, next));
  }
}

/** Returns the retry that `text` recommends, for the last run that started before the time `before`. */
function advised(history: History, text: string, before: number): Choice | null {
  const { runs, executions } = history;
  const selector = ADVICE.exec(text)?.[1];
  const run = runs.findLast(({ taskId, time }) => taskId === ROOT_ID && time < before);
  if (selector === undefined || run === undefined || text.includes("its child")) return null;
  const from = JSON.parse(selector);
  // Only the refusal under a lock advises a step that has succeeded. Any other did not end before the first failed one began.
  const isUnderLock = text.includes("was released after the step");
  const first = executions.find(({ at, end }) =>
    isUnderLock ? history.nameAt(at) === from.name : end?.isSuccess !== true,
  );
  return { isAdvised: true, options: { from }, from: { run, time: from.kind === "step" ? (first?.time ?? 0) : 0 } };
}

async function fromLabel(root: TaskHandle<string>, history: History, label: number | undefined): Promise<Choice> {
  const steps = label === undefined ? [] : await selectableSteps(root, history);
  const found = steps.find(({ at }) => history.instructionAt(at)?.label === label);
  if (found) return { options: { from: found.step }, from: found.from };
  return history.program.isExplicit ? KEEP_STEPS : { from: undefined };
}

interface Selectable {
  readonly step: TaskStep;
  readonly at: string;
  readonly from: NonNullable<Retry["from"]>;
}

/** Returns the steps of the timeline whose execution is known. */
export async function selectableSteps(root: TaskHandle<string>, history: History): Promise<Selectable[]> {
  const { steps = [] } = await root.status({ details: true });
  return steps.flatMap((step) => {
    const execution = step.kind === "step" && history.execution(step.result ?? executionIn(step.error?.message ?? ""));
    if (!execution) return [];
    const { id, at, run, time, end } = execution;
    // For a step that never finished, `from` counts from its start.
    const calledAt = history.calls.find((call) => call.at === at)?.time ?? 0;
    return [{ step, at, from: { id, run, time: step.finishedAt === undefined ? calledAt : (end?.time ?? time) } }];
  });
}
