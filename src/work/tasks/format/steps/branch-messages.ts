/**
 * Keeps a message with its parallel branch after `retry({ from })`. The branches may reach their receives in another order,
 * so the occurrence does not identify one. The branch's first step does, because a `map` calls those together.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { encodeJson } from "../task/record.ts";
import { PATHS, type Step, type StepData, type StepIdentity } from "./step-format.ts";
import { firstStartOf, isUnplaced, triggersOf } from "./step-order.ts";

/** Stored for the first step of a branch: the name and `firstMessage` of each of its receives, in order. */
type Receives = [name: string, firstMessage: number][];

interface Branch {
  readonly first: Step;
  readonly steps: Step[];
}

/**
 * Stores which messages each branch may take. Returns the receives whose `firstMessage` now depends on their branch.
 */
export function bindToBranches(
  data: StepData,
  steps: readonly Step[],
  firstMessageOf: (receive: Step) => number,
): Set<Step> {
  const bound = new Set<Step>();
  for (const group of groupsOf(steps.filter((step) => !isUnplaced(step)))) {
    // A receive after the join is in the chain of the branch that ended last.
    const ends = group.map((branch) => Math.max(...branch.steps.map(({ finished = Number.MAX_VALUE }) => finished)));
    const joinedAt = ends.sort((a, b) => b - a)[1] ?? 0;
    const receives = group.flatMap((branch) => branch.steps).filter(({ kind }) => kind === "receive");
    const names = new Set(receives.filter(({ started }) => started < joinedAt).map(({ name }) => name));
    // After a race, any member's chain can lead to the same receive. Branches with different first steps must share its name.
    for (const name of group.every(({ first }) => first.name === group[0]?.first.name) ? [] : names) {
      const users = group.filter((branch) =>
        branch.steps.some((step) => step.kind === "receive" && step.name === name),
      );
      if (users.length < 2) names.delete(name);
    }
    for (const { first, steps: own } of names.size === 0 ? [] : group) {
      const inBranch = own.filter(({ kind, name }) => kind === "receive" && names.has(name));
      const list: Receives = inBranch.map((receive) => [receive.name, firstMessageOf(receive)]);
      // A branch may not yet have repeated all receives since an earlier retry. It keeps their messages.
      const unreached = storedReceives(data, first) ?? [];
      for (const { name } of inBranch) takeFirst(unreached, name);
      data.set(PATHS.branch(first), encodeJson([...list, ...unreached]));
      for (const receive of inBranch) bound.add(receive);
    }
  }
  return bound;
}

function storedReceives(data: StepData, first: StepIdentity): Receives | undefined {
  const stored = data.get(PATHS.branch(first));
  return stored === undefined ? undefined : (decodeJson(PATHS.branch(first), stored) as Receives);
}

/** Removes the first receive of a name, and returns its `firstMessage`. */
function takeFirst(receives: Receives, name: string): number | undefined {
  const at = receives.findIndex(([each]) => each === name);
  return at < 0 ? undefined : receives.splice(at, 1)[0]?.[1];
}

function groupsOf(steps: readonly Step[]): Branch[][] {
  const triggers = triggersOf(steps);
  const together = new Map<number, Branch[]>();
  const branches = new Map<Step | undefined, Branch | undefined>();
  for (const step of steps) {
    if (step.after === undefined) continue;
    const group = together.get(step.after) ?? [];
    together.set(step.after, group);
    group.push({ first: step, steps: [] });
  }
  const groups = [...together.values()].filter(({ length }) => length > 1);
  for (const branch of groups.flat()) branches.set(branch.first, branch);
  for (const step of steps.toSorted((a, b) => firstStartOf(a) - firstStartOf(b))) {
    const branch = branches.get(step) ?? branches.get(triggers.get(step));
    branches.set(step, branch);
    branch?.steps.push(step);
  }
  return groups;
}

/** Follows the branches through one run of a handler. */
export class BranchMessages {
  readonly #data: StepData;
  /** The remaining receives of each call's branch. */
  readonly #branches = new Map<ByteString, Receives>();
  #current: Receives | undefined;

  constructor(data: StepData) {
    this.#data = data;
  }

  /** Returns the `firstMessage` of a receive that its branch has had before. */
  onCall(call: StepIdentity): number | undefined {
    const receives = storedReceives(this.#data, call) ?? this.#current;
    if (receives === undefined) return undefined;
    this.#branches.set(PATHS.step(call), receives);
    return call.kind === "receive" ? takeFirst(receives, call.name) : undefined;
  }

  onResult(step: StepIdentity): void {
    if (this.#branches.size > 0) this.#current = this.#branches.get(PATHS.step(step));
  }
}
