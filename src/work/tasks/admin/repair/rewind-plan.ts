/** Decides what a rewind changes. It discards steps as `retry({ from })` does, and leaves the other branches alone. */

import type { ByteString } from "../../../../shared/wire/kv.ts";
import { dropCheckpoint } from "../../format/steps/kept-checkpoint.ts";
import { headsIn, OUTPUTS } from "../../format/steps/output-format.ts";
import { type RewindWork, timelineEntry } from "../../format/steps/rewind-format.ts";
import {
  type Completion,
  chunkPathsOf,
  decodeItem,
  encodeItem,
  PATHS,
  pendingIn,
  type Step,
  type StepData,
  stepsIn,
} from "../../format/steps/step-format.ts";
import { endOf, firstStartOf } from "../../format/steps/step-order.ts";
import { encodeJson, type StepKind, type TaskReference } from "../../format/task/record.ts";
import { abandonRequest, prepareRetry, type RetryContext, type RetryPlan } from "./retry-plan.ts";
import { type StepSelector, selectForRewind } from "./step-selector.ts";

export interface RewindChoices {
  /** The first step to repeat: a name that only one step has, or a step from `step()` or the timeline. */
  readonly from: StepSelector;
  /**
   * `"keep"` gives each repeated `receive` its message again. `"discard"` deletes those messages and the unreceived ones,
   * so that the task waits for new ones.
   *
   * A request that already has a reply keeps it, even if the handler gets it again. A message that arrives during the
   * call may count as sent after the rewind, and then stays.
   */
  readonly messages: "keep" | "discard";
  /**
   * Whether a repeated sleep starts again, or keeps its due time; default `"restart"`.
   *
   * In a race, a kept message that had arrived in time wins again, even if the sleep is overdue by now. The sleep waits
   * up to a minute for the repeated steps of the message's branch, but not for a child or another wait.
   *
   * With `"keep"`, a repeated step or child in that race has only the time that the sleep has left.
   */
  readonly sleeps?: "restart" | "keep";
  /** Further rewinds of this task with the same ID change nothing; default: a generated ID. */
  readonly id?: string;
}

export interface RewindContext extends Pick<RetryContext, "late"> {
  /** Whether steps may have started that are not stored. */
  readonly mayBeRunning: boolean;
  readonly token: ByteString;
  /** In Unix milliseconds. */
  readonly now: number;
}

export interface RewindPlan extends RewindWork, Pick<RetryPlan, "required"> {
  readonly report: RewindReport;
  /** The task's keys after `writes`. */
  readonly data: StepData;
}

export interface RewindReport {
  /** The stored steps that repeat, in the order of their starts. */
  readonly steps: readonly { readonly name: string; readonly occurrence: number; readonly kind: StepKind }[];
  /** The messages that are kept or discarded, oldest first. */
  readonly messages: readonly { readonly name: string; readonly id: string; readonly received: boolean }[];
  /** The unfinished children of those steps, which are cancelled. */
  readonly children: readonly TaskReference[];
}

const PUBLISH = "publish: ";

/**
 * @param before has no completion of the task itself that has committed
 * @throws QuorateError `INVALID_ARGUMENT` unless `from` selects exactly one step
 */
export function planRewind(
  id: string,
  before: StepData,
  choices: RewindChoices,
  { late, mayBeRunning, token, now }: RewindContext,
): RewindPlan {
  const data = new Map(before);
  const first = selectForRewind(id, currentSteps(data), choices.from);
  const isRepeated = (step: Step): boolean =>
    PATHS.step(step) === PATHS.step(first) || firstStartOf(step) > endOf(first);
  discardCompletions(data, isRepeated);
  const repeated = currentSteps(data).filter(isRepeated);
  const { sleeps = "restart" } = choices;
  orderSleeps(data, choices.messages === "keep" ? repeated : null);
  const rewind = { keepsSleeps: sleeps === "keep", mayBeRunning };
  const { orphans: children, retried, required } = prepareRetry(id, data, first, { late, rewind });
  const steps = [...repeated, ...retried.filter((step) => !isRepeated(step))]
    .sort((a, b) => a.started - b.started)
    .map(identityOf);
  const entry = { at: now, from: identityOf(first), messages: choices.messages, sleeps, stepCount: steps.length };
  data.set(...timelineEntry(token, choices.id === undefined ? entry : { ...entry, id: choices.id }));
  dropCheckpoint(data);
  const received = new Set(repeated.map(({ message }) => message?.id));
  const messages = pendingIn(data).map(({ name, id }) => ({ name, id, received: received.has(id) }));
  if (choices.messages === "discard") discardMessages(data);
  retractOutputs(data, repeated);
  // The replay decides again. A task that is still past the change gets false as before.
  for (const [path, value] of data) if (path.startsWith(PATHS.patch("")) && value === "false") data.delete(path);
  const writes = new Map<ByteString, ByteString | null>(
    [...data].filter(([path, value]) => before.get(path) !== value),
  );
  for (const path of before.keys()) if (!data.has(path)) writes.set(path, null);
  for (const path of repeated.flatMap(resultPathsOf)) writes.set(path, null);
  return { writes, children, data, required, report: { steps, messages, children } };
}

function identityOf({ name, occurrence, kind }: Step): RewindReport["steps"][number] {
  return { name, occurrence, kind };
}

/**
 * Records which kept messages had been received while a sleep was open. The sleep may be overdue when they are received again.
 * @param repeated null if the messages are discarded
 */
function orderSleeps(data: StepData, repeated: readonly Step[] | null): void {
  const receives = (repeated ?? []).flatMap(({ message, finished = 0 }) =>
    message === undefined ? [] : [{ finished, number: PATHS.numberOf(message.path) }],
  );
  for (const sleep of stepsIn(data).filter(({ kind }) => kind === "sleep")) {
    const { state, started, finished: end = Number.POSITIVE_INFINITY } = sleep;
    let afterMessage = repeated === null ? undefined : sleep.afterMessage;
    for (const { finished, number } of state === "reset" ? [] : receives) {
      if (started < finished && finished < end) afterMessage = Math.max(afterMessage ?? 0, number);
    }
    if (afterMessage !== sleep.afterMessage) data.set(PATHS.step(sleep), encodeItem({ ...sleep, afterMessage }));
  }
}

function currentSteps(data: StepData): Step[] {
  return stepsIn(data).filter(({ state }) => state !== "reset");
}

/** A repeated step counts as stored if its SQL may have committed. The next holder resolves the completions of kept steps. */
function discardCompletions(data: StepData, isRepeated: (step: Step) => boolean): void {
  for (const [path, stored] of data) {
    if (!path.startsWith(PATHS.completions)) continue;
    const { step } = decodeItem<Completion>(path, stored);
    if (step !== undefined && !isRepeated(step)) continue;
    data.delete(path);
    if (step !== undefined) data.set(PATHS.step(step), encodeItem({ ...step, state: "waiting", value: "" }));
  }
}

/** Their IDs stay, so that a redelivery of a discarded approval is still a duplicate. */
function discardMessages(data: StepData): void {
  for (const { id } of pendingIn(data)) abandonRequest(data, PATHS.messageId(id));
  for (const path of data.keys()) if (path.startsWith(PATHS.allMessages)) data.delete(path);
}

/** Only the last value of a name is stored, so the replay has to publish an earlier one again. */
function retractOutputs(data: StepData, repeated: readonly Step[]): void {
  const keptNames = new Set(currentSteps(data).map(({ name }) => name));
  for (const { kind, name } of repeated) {
    if (kind !== "step" || !name.startsWith(PUBLISH)) continue;
    data.delete(OUTPUTS.published(name.slice(PUBLISH.length)));
    if (keptNames.has(name)) data.set(OUTPUTS.retracted(name.slice(PUBLISH.length)), "");
  }
  for (const [name, head] of headsIn(data)) {
    const earlier = (head.rewoundAt ?? []).filter((offset) => offset >= head.dropped && offset < head.last);
    data.set(OUTPUTS.head(name), encodeJson({ ...head, rewoundAt: [...earlier, head.last] }));
  }
}

/** Returns where a result is stored outside its step. Most of those keys are not read. */
function resultPathsOf(step: Step): ByteString[] {
  const { child, state } = step;
  if (child === undefined || state !== "waiting") return chunkPathsOf(step);
  return [PATHS.outcome(child.id), PATHS.largeResult(child.id), `${PATHS.largeResult(child.id)}/`];
}
