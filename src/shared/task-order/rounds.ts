/**
 * Orders tasks so that each is cancelled before those that it waits for: a dependant before its dependencies, and a parent
 * before its children. An outcome also passes through tasks that are not cancelled, so their links are read too.
 */

export interface TaskReference {
  readonly type: string;
  readonly id: string;
}

export type OpenLinkKind = "dependencies" | "parents";
/** `failedAfter` has the dependencies of a failed task. */
export type LinkKind = OpenLinkKind | "failedAfter";

export interface TaskLinks {
  /** The create revision of the key that has the links. */
  readonly createdAt: number;
  /** Orders the failed tasks of one commit. */
  readonly run?: string | undefined;
  readonly links: readonly TaskReference[];
}

/** Returns an entry for each task, which is null if its links cannot be read. */
export type ReadLinks<Kind extends LinkKind = LinkKind> = (
  kind: Kind,
  tasks: readonly TaskReference[],
) => Promise<(TaskLinks | null)[]>;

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

/** Returns the given tasks, newest first unless a newer one is a dependency. */
export async function dependantsFirst(
  read: ReadLinks<OpenLinkKind>,
  tasks: readonly TaskReference[],
): Promise<Round[]> {
  if (tasks.length < 2) return [tasks];
  const given = new Set(tasks);
  const rounds = roundsOf(await readGraph(read, "dependencies", tasks));
  return rounds.map((round) => round.filter((task) => given.has(task)));
}

/**
 * Returns the given tasks and their ancestors. An ancestor counts as old as its oldest given descendant, whose siblings are
 * the most likely to hold the slots that the others wait for.
 * @param startsWithRoots puts the given tasks without a parent into a round of their own, before all others
 */
export async function parentsFirst(
  read: ReadLinks<OpenLinkKind>,
  tasks: readonly TaskReference[],
  { startsWithRoots = false }: { readonly startsWithRoots?: boolean } = {},
): Promise<Round[]> {
  const nodes = await readGraph(read, "parents", tasks);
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
  read: ReadLinks<OpenLinkKind>,
  kind: OpenLinkKind,
  tasks: readonly TaskReference[],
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
  for (const task of tasks) nodeOf(task);
  while (unread.length > 0) {
    const level = unread.splice(0);
    const found = await read(
      kind,
      level.map(({ task }) => task),
    );
    for (const [at, node] of level.entries()) {
      node.createdAt = found[at]?.createdAt ?? 0;
      node.links.push(...(found[at]?.links ?? []).map(nodeOf));
    }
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
