/**
 * Lets a deploy add fields to the state. A record lists the fields that some `initial()` has supplied, as paths through plain
 * objects, such as `limits/total`.
 *
 *     in this code's initial()   listed
 *     yes                        no        it is filled in, once, so a field that a method has removed stays removed
 *     no                         yes       it is foreign: a later or earlier deploy has it, and a method may not drop it
 */
import { isPlainObject } from "../../shared/arguments/describe.ts";
import { NONE } from "./record.ts";

type Fields = Record<string, unknown>;

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && isPlainObject(value);
}

/** Returns the sorted paths of all fields. A parent precedes its fields. */
export function pathsOf(state: unknown): string[] {
  const below = (value: unknown, prefix: string, ancestors: readonly unknown[]): string[] => {
    if (!isFields(value) || ancestors.includes(value)) return [];
    return Object.entries(value).flatMap(([name, inner]) => {
      const path = prefix + name.replaceAll("~", "~0").replaceAll("/", "~1");
      return [path, ...below(inner, `${path}/`, [...ancestors, value])];
    });
  };
  return below(state, "", []).sort();
}

function namesIn(path: string): string[] {
  return path.split("/").map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
}

export function describePath(path: string): string {
  return namesIn(path).join(".");
}

/** Returns the paths of `paths` that `others` lacks. */
export function without(paths: readonly string[], others: readonly string[]): readonly string[] {
  if (paths.length === others.length && paths.every((path, at) => path === others[at])) return NONE;
  const excluded = new Set(others);
  return paths.filter((path) => !excluded.has(path));
}

/** Returns the object that has or would have the field, unless the state lacks that object. */
function locate(state: unknown, path: string): { readonly parent: Fields; readonly name: string } | null {
  const names = namesIn(path);
  const name = names.pop() ?? "";
  let parent = state;
  for (const outer of names) parent = isFields(parent) && Object.hasOwn(parent, outer) ? parent[outer] : undefined;
  return isFields(parent) ? { parent, name } : null;
}

export function hasField(state: unknown, path: string): boolean {
  const found = locate(state, path);
  return found !== null && Object.hasOwn(found.parent, found.name);
}

/** Whether the state lacks the field, but has the object that held it. A method that removes that object means all of it. */
export function lacksField(state: unknown, path: string): boolean {
  const found = locate(state, path);
  return found !== null && !Object.hasOwn(found.parent, found.name);
}

/** Copies the fields that the state lacks from `initial`. */
export function fillFields(state: unknown, initial: unknown, paths: readonly string[]): void {
  for (const path of paths) {
    const [to, from] = [locate(state, path), locate(initial, path)];
    if (to === null || from === null || Object.hasOwn(to.parent, to.name)) continue;
    if (Object.hasOwn(from.parent, from.name)) to.parent[to.name] = from.parent[from.name];
  }
}

export function removeFields(state: unknown, paths: readonly string[]): void {
  for (const path of paths) {
    const found = locate(state, path);
    if (found !== null) delete found.parent[found.name];
  }
}
