/**
 * Orders tasks so that each is cancelled before those that it waits for: a dependant before its dependencies, and a parent
 * before its children. An outcome also passes through tasks that are not cancelled, so their links are read too.
 */

import type { Store } from "../../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { decodeBlocked, decodeRecord } from "../../format/task/format.ts";
import { decodeHead, memberOf } from "../../format/task/group-format.ts";
import type { TaskReference } from "../../format/task/record.ts";

/** A task can list 4,096 dependencies, and the lists of one read must fit in a response. */
const BLOCKED_PER_READ = 8;
const RECORDS_PER_READ = 64;
const CONCURRENT_READS = 8;

/** Tasks that can be cancelled in any order, once the earlier rounds are. */
export type Round = readonly (TaskReference & { readonly isAncestor?: boolean })[];

/** Identifies a task among those of all types. No name of a type contains two slashes. */
export function nameOf({ type, id }: TaskReference): string {
  return `${type}//${id}`;
}

interface Node {
  readonly task: TaskReference;
  /** Its dependencies, or its parent. */
  readonly links: Node[];
  /** The number of tasks that link to it and have no round yet. */
  linkedBy: number;
  /** The revision of its key, or 0 if it has none that can be read. */
  createdAt: number;
}

interface LinkKind {
  readonly perRead: number;
  readonly keyOf: (task: TaskReference) => ByteString;
  readonly linksIn: (kv: KeyValue, task: TaskReference) => readonly TaskReference[];
}

const DEPENDENCIES: LinkKind = {
  perRead: BLOCKED_PER_READ,
  keyOf: (task) => keysOf(task).blocked(task.id),
  linksIn: ({ key, value }) => decodeBlocked(key, value).after,
};

const PARENTS: LinkKind = {
  perRead: RECORDS_PER_READ,
  keyOf(task) {
    const member = memberOf(task.id);
    return member === undefined ? keysOf(task).record(task.id) : keysOf(task).groupHead(member.group);
  },
  linksIn(kv, task) {
    if (memberOf(task.id) !== undefined) return [decodeHead(kv).parent];
    const record = decodeRecord(kv.key, kv.value);
    return record.state === "open" && record.parent !== undefined ? [record.parent] : [];
  },
};

/** Returns the given tasks, newest first unless a newer one is a dependency. */
export async function dependantsFirst(
  store: Store,
  tasks: readonly TaskReference[],
  ctx: OperationContext,
): Promise<Round[]> {
  if (tasks.length < 2) return [tasks];
  const given = new Set(tasks);
  const rounds = roundsOf(await readGraph(store, tasks, DEPENDENCIES, ctx));
  return rounds.map((round) => round.filter((task) => given.has(task)));
}

/**
 * Returns the given tasks and their ancestors. An ancestor counts as old as its oldest given descendant, whose siblings are
 * the most likely to hold the slots that the others wait for.
 * @param startsWithRoots puts the given tasks without a parent into a round of their own, before all others
 */
export async function parentsFirst(
  store: Store,
  tasks: readonly TaskReference[],
  ctx: OperationContext,
  { startsWithRoots = false }: { readonly startsWithRoots?: boolean } = {},
): Promise<Round[]> {
  const nodes = await readGraph(store, tasks, PARENTS, ctx);
  const given = new Set(tasks);
  const dated = new Set<Node>();
  for (const node of nodes.filter(({ task }) => given.has(task)).sort((a, b) => a.createdAt - b.createdAt)) {
    for (let each: Node | undefined = node; each !== undefined && !dated.has(each); each = each.links[0]) {
      dated.add(each);
      each.createdAt = node.createdAt;
    }
  }
  const isFirst = ({ task, links }: Node): boolean => startsWithRoots && given.has(task) && links.length === 0;
  const roots = new Set(nodes.filter(isFirst).map(({ task }) => task));
  const ancestors = new Set(nodes.flatMap(({ links }) => links.map(({ task }) => task)));
  const rounds = roundsOf(nodes).map((round) => round.filter((task) => !roots.has(task)));
  return [[...roots], ...rounds.reverse()].map((round) =>
    round.map((task) => ({ ...task, isAncestor: ancestors.has(task) })),
  );
}

async function readGraph(
  store: Store,
  tasks: readonly TaskReference[],
  { perRead, keyOf, linksIn }: LinkKind,
  ctx: OperationContext,
): Promise<Node[]> {
  const nodes = new Map<string, Node>();
  const unread: Node[] = [];
  const nodeOf = (task: TaskReference): Node => {
    const name = nameOf(task);
    let node = nodes.get(name);
    if (node === undefined) {
      node = { task, links: [], linkedBy: 0, createdAt: 0 };
      nodes.set(name, node);
      unread.push(node);
    }
    return node;
  };
  const read = async (batch: readonly Node[]): Promise<void> => {
    const keys = batch.map(({ task }) => keyOf(task));
    const found = await readKeys(store, [...new Set(keys)], ctx).catch((error: unknown) => {
      if (hasCode(error, "PERMISSION_DENIED")) return null;
      throw error;
    });
    for (const [at, node] of batch.entries()) {
      const kv = found?.get(keys[at] ?? "");
      if (kv === undefined) continue;
      node.createdAt = kv.createRevision;
      try {
        node.links.push(...linksIn(kv, node.task).map(nodeOf));
      } catch (error) {
        // A damaged task must remain cancellable.
        if (!hasCode(error, "MALFORMED")) throw error;
      }
    }
  };
  for (const task of tasks) nodeOf(task);
  while (unread.length > 0) {
    // One type for each read, because the user may lack access to some.
    const types = Map.groupBy(unread.splice(-perRead * CONCURRENT_READS), ({ task }) => task.type);
    await Promise.all([...types.values()].flatMap((ofType) => batchesOf(ofType, perRead).map(read)));
  }
  return [...nodes.values()];
}

/** Puts each task in a later round than all that link to it. A cycle, which only a reused ID can form, ends at its newest task. */
function roundsOf(nodes: Node[]): Round[] {
  const newestFirst = (a: Node, b: Node): number => b.createdAt - a.createdAt;
  for (const { links } of nodes) for (const link of links) link.linkedBy++;
  const pending = new Set(nodes.sort(newestFirst));
  const rounds: Round[] = [];
  let round = nodes.filter(({ linkedBy }) => linkedBy === 0);
  while (pending.size > 0) {
    if (round.length === 0) round = [...pending].slice(0, 1);
    for (const node of round) pending.delete(node);
    rounds.push(round.map(({ task }) => task));
    round = round
      .flatMap(({ links }) => links.filter((link) => --link.linkedBy === 0 && pending.has(link)))
      .sort(newestFirst);
  }
  return rounds;
}
