/**
 * Checks that the items of an `add` are submitted exactly once, and that `counts()` and `settled()` return what the members'
 * records said at one moment. It reads no count from a group's keys.
 */
import type { GroupCounts } from "../../../../work/tasks/format/task/group-format.ts";
import type { Coverage } from "../../coverage.ts";
import type { ReferenceHistory, Violation } from "../../history.ts";
import { GROUP_PARENT_TYPE, type GroupCount, MEMBER_TYPE } from "../../work/history.ts";
import { violation } from "../describe.ts";

const MEMBERS = `task/${MEMBER_TYPE}//t/`;
const HEADS = `task/${MEMBER_TYPE}//groups/`;
const PARENTS = `task/${GROUP_PARENT_TYPE}//t/`;
const NONE: GroupCounts = { total: 0, unfinished: 0, done: 0, failed: 0, cancelled: 0 };

type State = "open" | "done" | "failed" | "cancelled";

interface StoredRecord {
  readonly state: State;
  readonly labels?: { readonly item: string };
  readonly result?: GroupCounts;
}

interface GroupHistory {
  readonly states: Map<string, State>;
  /** The labels of the members, in the order of their submission. */
  readonly items: string[];
  /** The counts from each change on. */
  readonly moments: { readonly order: number; readonly counts: GroupCounts }[];
  end?: StoredRecord;
}

export function checkGroups(
  calls: readonly GroupCount[],
  reference: ReferenceHistory,
  coverage: Coverage,
): Violation | null {
  const groups = historiesOf(reference, coverage);
  for (const [parent, { items, moments, end }] of groups) {
    const problem = problemOfItems(items, end?.state === "done");
    if (problem !== null) return violation("each item is submitted once", `${parent}: ${problem}`);
    if (end?.state === "failed") return violation("a member does not fail its parent", `${parent} has failed`);
    if (end?.state === "cancelled" && items.length > 0) coverage.hit("groups: parent cancelled");
    const { result } = end ?? {};
    if (result === undefined) continue;
    coverage.hit("groups: settled");
    if (result.unfinished > 0 || result.total !== items.length || !moments.some(({ counts }) => same(counts, result)))
      return violation("settled() waits for all members", `${parent} got ${JSON.stringify(result)}`);
  }
  for (const { parent, invoked, returned, counts } of calls) {
    const moments = groups.get(parent)?.moments ?? [];
    const possible = [
      moments.findLast(({ order }) => order < invoked.order)?.counts ?? NONE,
      ...moments.filter(({ order }) => order > invoked.order && order < returned.order).map((each) => each.counts),
    ];
    if (!possible.some((each) => same(each, counts))) {
      const problem = `${parent} counted ${JSON.stringify(counts)}, but had ${JSON.stringify(possible)}`;
      return violation("the counts of a group are exact", problem);
    }
  }
  return null;
}

/** Returns the history of each parent's group. */
function historiesOf(reference: ReferenceHistory, coverage: Coverage): Map<string, GroupHistory> {
  const groups = new Map<string, GroupHistory>();
  const parents = new Map<string, string>();
  const historyOf = (parent: string): GroupHistory => {
    const history = groups.get(parent) ?? { states: new Map(), items: [], moments: [] };
    groups.set(parent, history);
    return history;
  };
  for (const { events, committed } of reference.changes) {
    const changed = new Set<GroupHistory>();
    for (const { type, kv } of events) {
      if (type !== "put" || !kv.key.startsWith(HEADS)) continue;
      parents.set(kv.key.slice(HEADS.length), (JSON.parse(kv.value) as { parent: { id: string } }).parent.id);
    }
    for (const { type, kv } of events) {
      const recordOf = (): StoredRecord => JSON.parse(kv.value) as StoredRecord;
      if (type === "put" && kv.key.startsWith(PARENTS)) historyOf(kv.key.slice(PARENTS.length)).end = recordOf();
      if (!kv.key.startsWith(MEMBERS)) continue;
      const history = historyOf(parents.get(kv.key.slice(MEMBERS.length).split("%3Acall%3A")[0] ?? "") ?? "");
      const before = history.states.get(kv.key);
      if (type === "delete") {
        coverage.hit(before === "open" ? "groups: member purged" : "groups: member expired");
        if (before === "open") history.states.set(kv.key, "cancelled");
      } else {
        const { state, labels } = recordOf();
        if (kv.version === 1) history.items.push(labels?.item ?? "");
        if (before === "failed") coverage.hit("groups: member retried");
        history.states.set(kv.key, state);
      }
      changed.add(history);
    }
    for (const { states, moments } of changed) moments.push({ order: committed.order, counts: countsOf(states) });
  }
  return groups;
}

function countsOf(states: ReadonlyMap<string, State>): GroupCounts {
  const count = (state: State): number => [...states.values()].filter((each) => each === state).length;
  const [unfinished, done, failed, cancelled] = [count("open"), count("done"), count("failed"), count("cancelled")];
  return { total: states.size, unfinished, done, failed, cancelled };
}

function same(a: GroupCounts, b: GroupCounts): boolean {
  return (Object.keys(NONE) as (keyof GroupCounts)[]).every((name) => a[name] === b[name]);
}

/** Each page has the items of one list, in order. Only the last list of a parent that has not succeeded may be incomplete. */
function problemOfItems(items: readonly string[], isDone: boolean): string | null {
  let expected = { page: 0, list: undefined as number | undefined, at: 0 };
  for (const item of items) {
    const [page, list, at, length] = item.split(" ").map(Number) as [number, number, number, number];
    if (page !== expected.page || at !== expected.at || list !== (expected.list ?? list))
      return `the item "${item}" is out of place in ${JSON.stringify(items)}`;
    expected = at + 1 === length ? { page: page + 1, list: undefined, at: 0 } : { page, list, at: at + 1 };
  }
  return isDone && expected.at > 0 ? `the last list is incomplete: ${JSON.stringify(items)}` : null;
}
