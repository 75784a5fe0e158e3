/**
 * The idempotency keys of steps that are not stored when `retry({ from })` discards their predecessors. Such a step may have
 * run before a crash. If parallel branches share names, its key could now go to the step of another branch.
 */
import { decodeJson } from "../../../../client/kv/codec.ts";
import { encodeJson } from "../task/record.ts";
import { PATHS, type Step, type StepData } from "./step-format.ts";

/** One for each retry, oldest first. From the first with `renewsAll` on, they also apply to discarded steps. */
type Entry = readonly [position: number, generation: number, coversDiscarded?: true];

/**
 * Gives new keys to the steps that follow `position`, if steps of one name have overlapped.
 * @param renewsAll whether steps may have been in flight whose names and overlap the stored ones do not show
 */
export function renewGeneration(data: StepData, steps: readonly Step[], position: number, renewsAll: boolean): void {
  const entries = entriesIn(data);
  if (entries.length === 0 && !renewsAll && !hasParallelNames(steps)) return;
  const last = Math.max(entries.at(-1)?.[1] ?? 0, ...steps.map(({ generation = 0 }) => generation));
  const coversDiscarded = renewsAll || entries.at(-1)?.[2] === true;
  const entry: Entry = coversDiscarded ? [position, last + 1, true] : [position, last + 1];
  data.set(PATHS.generations, encodeJson([...entries.filter(([from]) => from < position), entry]));
}

/** Returns the generation of a new or discarded step to which the result at `after` has led. */
export function generationAfter(data: StepData, after: number, discarded?: Step): number | undefined {
  const entry = entriesIn(data).findLast(([position]) => position <= after);
  if (discarded === undefined) return entry?.[1];
  return entry?.[2] ? Math.max(entry[1], discarded.generation ?? 0) : discarded.generation;
}

/**
 * Whether a step has finished at or after `position` while another call was open. When they are repeated, their results can
 * come in another order, and so can the calls that follow them.
 */
export function mayReorder(steps: readonly Step[], position: number): boolean {
  const endOf = ({ finished = Number.MAX_SAFE_INTEGER }: Step): number => finished;
  const current = steps.filter(({ state, startedIn, generation }) => state !== "reset" || startedIn === generation);
  let firstOpenCall = Number.POSITIVE_INFINITY;
  for (const { started, finished, after = started, hidesOverlap } of current.sort((a, b) => endOf(b) - endOf(a))) {
    if (finished !== undefined) {
      if (finished < position) break;
      // A position between its start and its finish is that of another step, even if that step is not stored.
      if (firstOpenCall < finished || finished > started + 1 || hidesOverlap) return true;
    }
    firstOpenCall = Math.min(firstOpenCall, after);
  }
  return false;
}

function entriesIn(data: StepData): readonly Entry[] {
  const stored = data.get(PATHS.generations);
  return stored === undefined ? [] : (decodeJson(PATHS.generations, stored) as Entry[]);
}

function hasParallelNames(steps: readonly Step[]): boolean {
  const ends = new Map<string, number>();
  for (const { name, started, finished = Number.POSITIVE_INFINITY } of steps) {
    if (started < (ends.get(name) ?? 0)) return true;
    ends.set(name, finished);
  }
  return false;
}
