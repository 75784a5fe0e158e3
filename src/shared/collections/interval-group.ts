/**
 * A compact set of one or more values. Most watched keys have one watcher, and a `Set` for each of a million keys would
 * dominate memory use. A single value is therefore stored directly, and a `Set` is used only for two or more.
 */
export type Group<T extends object> = T | Set<T>;

/** Returns the group with `value` added. `group` may be modified, and must be replaced with the result. */
export function addToGroup<T extends object>(group: Group<T> | undefined, value: T): Group<T> {
  if (group === undefined || group === value) return value;
  if (group instanceof Set) return group.add(value);
  return new Set([group, value]);
}

/**
 * Returns the group without `value`, or undefined if it becomes empty. `group` may be modified, and must be replaced
 * with the result.
 */
export function removeFromGroup<T extends object>(group: Group<T>, value: T): Group<T> | undefined {
  if (group === value) return undefined;
  if (!(group instanceof Set)) return group;
  group.delete(value);
  if (group.size > 1) return group;
  for (const last of group) return last;
  return undefined;
}

export function forEachInGroup<T extends object>(group: Group<T>, visit: (value: T) => void): void {
  if (group instanceof Set) {
    for (const value of group) visit(value);
  } else {
    visit(group);
  }
}

export function groupHas<T extends object>(group: Group<T>, value: T): boolean {
  return group === value || (group instanceof Set && group.has(value));
}
