import type { CancelRank } from "../../../src/dashboard/routes/task-matches.ts";

/** Sorts the counted tasks into the order in which they must be cancelled. */
export function inCancelOrder<Task extends { readonly rank: CancelRank }>(tasks: readonly Task[]): Task[] {
  return [...tasks].sort(({ rank: a }, { rank: b }) => {
    const byAge = Number(a.age > b.age) - Number(a.age < b.age);
    return a.step - b.step || (a.step === 0 ? -byAge : byAge);
  });
}
