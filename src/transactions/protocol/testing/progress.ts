/** Checks liveness on the state graph, by finding blocked states and states that cannot terminate. */
import type { Explorer } from "./explorer.ts";
import type { Facts } from "./moves.ts";
import { StepKind } from "./world.ts";

/**
 * Returns the states in which a running participant is in doubt and stays in doubt, regardless of messages and
 * timeouts, until a crashed process restarts.
 */
export function blockedStates(explorer: Explorer): number[] {
  const isUnblocked = (all: readonly Facts[]): boolean => all.every(({ isUp, inDoubt }) => !isUp || !inDoubt);
  return cannotReach(explorer, (state) => isUnblocked(factsOf(explorer, state)), [StepKind.progress]);
}

/** Returns the states that cannot terminate even if all crashed processes restart and no more faults occur. */
export function nonTerminatingStates(explorer: Explorer): number[] {
  const hasEnded = (state: number): boolean =>
    explorer.world.isFinal(explorer.wordsOf(state)) || factsOf(explorer, state).every(({ isIdle }) => isIdle);
  return cannotReach(explorer, hasEnded, [StepKind.progress, StepKind.recovery]);
}

/**
 * Describes a state, such as `c down (committed) | p1 prepared | p2 down (nothing)`. Parentheses summarize a crashed
 * process's log.
 */
export function describeState(explorer: Explorer, state: number): string {
  const { moves } = explorer.world;
  const words = explorer.wordsOf(state);
  return moves.ids.map((id, at) => `${id} ${moves.describeProcess(id, words[at] as number)}`).join(" | ");
}

function factsOf(explorer: Explorer, state: number): Facts[] {
  return explorer.world.factsOf(explorer.wordsOf(state));
}

/** Returns the states from which no target state is reachable using only the given kinds of steps. */
function cannotReach(
  { size, edges }: Explorer,
  isTarget: (state: number) => boolean,
  kinds: readonly StepKind[],
): number[] {
  const isUsable = (edge: number): boolean => kinds.includes(edges.at(edge + 2) as StepKind);
  // Build the reverse graph in compressed sparse row form: the incoming edges of each state are contiguous.
  const starts = new Int32Array(size + 1);
  for (let edge = 0; edge < edges.length; edge += 3) if (isUsable(edge)) increment(starts, edges.at(edge + 1) + 1);
  for (let state = 0; state < size; state++)
    starts[state + 1] = (starts[state + 1] as number) + (starts[state] as number);
  const filled = starts.slice();
  const sources = new Int32Array(starts[size] as number);
  for (let edge = 0; edge < edges.length; edge += 3) {
    if (!isUsable(edge)) continue;
    const to = edges.at(edge + 1);
    sources[filled[to] as number] = edges.at(edge);
    increment(filled, to);
  }
  const reaches = new Uint8Array(size);
  const waiting: number[] = [];
  const mark = (state: number): void => {
    if (reaches[state] === 1) return;
    reaches[state] = 1;
    waiting.push(state);
  };
  for (let state = 0; state < size; state++) if (isTarget(state)) mark(state);
  for (let state = waiting.pop(); state !== undefined; state = waiting.pop()) {
    for (let at = starts[state] as number; at < (starts[state + 1] as number); at++) mark(sources[at] as number);
  }
  return Array.from({ length: size }, (_, state) => state).filter((state) => reaches[state] === 0);
}

function increment(counts: Int32Array, at: number): void {
  counts[at] = (counts[at] as number) + 1;
}
