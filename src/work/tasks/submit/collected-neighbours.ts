/** Joins neighbours in `tx.submitAll` that collect into one task, so that they share a relay and its commits. */

import { fittingParts, joinParts, type Part, partOf } from "./collected-input.ts";
import { type Submission, type Target, validate } from "./submission.ts";

/** A submission that stands for `count` of the list. */
export interface SharedSubmission {
  readonly submission: Submission;
  readonly count: number;
}

export async function joinNeighbours(target: Target, list: readonly Submission[]): Promise<SharedSubmission[]> {
  const shared: SharedSubmission[] = [];
  for (let at = 0, first = list[0]; first !== undefined; first = list[at]) {
    const joined = (await joinFrom(target, list, at, first)) ?? { submission: first, count: 1 };
    shared.push(joined);
    at += joined.count;
  }
  return shared;
}

async function joinFrom(
  target: Target,
  list: readonly Submission[],
  from: number,
  first: Submission,
): Promise<SharedSubmission | undefined> {
  const { codec } = target.typeContext;
  const maxItems = first.options.debounce?.collect?.maxItems;
  if (maxItems === undefined) return undefined;
  const text = optionsText(first);
  function* partsOf(): Generator<Part | null> {
    for (let at = from, each = list[at]; each !== undefined; each = list[++at]) {
      if (each.options.signal !== first.options.signal || optionsText(each) !== text) return;
      yield partOf(codec, each.input);
    }
  }
  const parts = fittingParts(partsOf(), maxItems);
  // A schema can limit the array, so that only some of the parts pass together.
  for (let count = parts.length; count > 1; count = Math.ceil(count / 2)) {
    const input = await joinParts(codec, parts.slice(0, count), (stored) => validate(target, "tx.submitAll", stored));
    if (input !== undefined) return { submission: { ...first, input }, count };
  }
  return undefined;
}

/** The `delayMs` of a `runAt` depends on when it was computed. */
function optionsText({ options }: Submission): string {
  return JSON.stringify({ ...options, delayMs: options.runAt ?? options.delayMs });
}
