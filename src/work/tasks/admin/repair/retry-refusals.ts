/** Which retries are refused. That is decided from its stored steps, before any write. */
import { refusal } from "../../format/advice.ts";
import { retryRefused, sharedName } from "../../format/ambiguity.ts";
import { cursorPathOf, type InGroup, sharedNameOf } from "../../format/steps/added-items.ts";
import { PATHS, type Step, type StepData } from "../../format/steps/step-format.ts";
import { isUnplaced } from "../../format/steps/step-order.ts";

const MAX_LISTED_NAMES = 10;

/** The kept steps that the handler has called after it could see a failure which the retry undoes. */
export interface LaterSteps {
  readonly failed: Step;
  readonly steps: ReadonlySet<Step>;
}

/**
 * Returns null if there are none. The handler then makes all stored calls again before it gets a new result.
 * @throws QuorateError `FAILED_PRECONDITION` if one shares its name, because the calls can now come in another order
 */
export function laterStepsOf(id: string, repeated: ReadonlySet<Step>, kept: readonly Step[]): LaterSteps | null {
  const positionOf = ({ finished, failedAt }: Step): number => finished ?? failedAt?.[0] ?? 0;
  const [failed] = [...repeated].sort((a, b) => positionOf(a) - positionOf(b));
  if (failed === undefined) return null;
  const placed: (Step & InGroup)[] = kept.filter((step) => !isUnplaced(step));
  const follows = ({ started, after = started, wasKept }: Step): boolean =>
    after >= positionOf(failed) || (wasKept === true && failed.failedAt !== undefined);
  const steps = placed.filter((step) => step !== failed && follows(step));
  const names = new Set<string>();
  for (const { kind, name, occurrence, group } of placed) {
    if (occurrence > 1) names.add(sharedNameOf({ kind, name }));
    if (group !== undefined && group.occurrence > 1) names.add(sharedNameOf({ kind, name, group }));
  }
  // An output with a digest is matched by its value.
  const shared = steps.find((step) => step.digest === undefined && names.has(sharedNameOf(step)));
  if (shared !== undefined) throw retryRefused(id, (say) => sharedName(shared, failed, say, id));
  return steps.length === 0 ? null : { failed, steps: new Set(steps) };
}

/** The stored steps cannot tell `finally` and other branches from a compensation. */
export function refusePlainRetry(id: string, { failed, steps }: LaterSteps): never {
  const names = [...new Set(Array.from(steps, ({ name }) => JSON.stringify(name)))];
  const rest = names.length > MAX_LISTED_NAMES ? ` and ${names.length - MAX_LISTED_NAMES} more` : "";
  throw retryRefused(
    id,
    (say) =>
      `${names.slice(0, MAX_LISTED_NAMES).join(", ")}${rest} followed the failure of ${JSON.stringify(failed.name)}. ` +
      `If that was a finally block or another branch, use ${say.remedy({ action: "keepSteps", id })}, ` +
      "and no step with such a name runs again. If it was a catch block, " +
      `use ${say.remedy({ action: "retryFrom", id })} with the first step that it has undone, ` +
      `or else ${say.remedy({ action: "retryFrom", id, from: failed })}`,
  );
}

/**
 * Whether an open receive has lost a race. Like one that has timed out, it then takes no message from before the retry.
 * @throws QuorateError `FAILED_PRECONDITION` if that matters and is unknown, as after a crash at the end of a `Promise.race`
 */
export function hasLostRace(id: string, data: StepData, receive: Step, steps: readonly Step[], from: Step): boolean {
  const { hasLost, name, started, firstMessage = 0 } = receive;
  if (hasLost !== undefined) return hasLost;
  const prefix = PATHS.messages(name);
  const hasMessage = [...data.keys()].some((path) => path.startsWith(prefix) && PATHS.numberOf(path) >= firstMessage);
  if (!hasMessage || !steps.some(({ finished = 0 }) => finished > started)) return false;
  throw retryRefused(
    id,
    (say) =>
      `receive(${JSON.stringify(name)}) may have lost a race before its message arrived, and would now win it. ` +
      `Use ${say.remedy({ action: "rewind", id, from })} with "keep" or "discard"`,
  );
}

/** @throws QuorateError `FAILED_PRECONDITION` if one of the steps has begun to add members to a group */
export function refuseRepeatedAdd(id: string, data: StepData, discarded: readonly Step[]): void {
  const add = discarded.findLast((step) => data.has(cursorPathOf(step)));
  if (add === undefined) return;
  throw refusal(
    () =>
      `the task ${id} cannot repeat the step ${JSON.stringify(add.name)}, because its members would run twice: ` +
      "select a later step, retry the group's failed members, or submit a new task",
  );
}
