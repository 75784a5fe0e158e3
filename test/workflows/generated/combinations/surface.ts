/** Reads the options and methods of tasks from their declarations, for comparisons with the dimensions. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { CURRENT } from "../../../upgrades/releases.ts";

const CLASSES = ["Tasks", "TaskType", "TaskDefinition", "TaskHandle", "TaskWorker"];
/** Their inherited members count as their own. */
const CONTEXTS = ["RunningTask", "RunningStep", "ChildHandle", "TaskRequest", "TaskInBatch", "BatchContext"];
const ARGUMENT = /\b[A-Z]\w*(?:Options|Changes|Submission)\b/g;
const TYPE_NAME = /\b[A-Z]\w+/g;
const DECLARATION = /^(?:export |declare abstract )?(?:interface|class) (\w+)([^{]*)\{(?:\}$|(.*?)^\})/gms;
/** A member without its body, as the formatter indents it. */
const MEMBER = /^ {2}(?:readonly |async |get )*\*?(\w+)\??[:(<].*?(?:;|\{)$/gms;

export function readSources(checkout: string = CURRENT): string {
  const files = globSync(["src/{,client/}work/**/*.ts", "src/{,client/}api/*.ts"], { cwd: checkout });
  return files
    .sort()
    .map((file) => readFileSync(join(checkout, file), "utf8"))
    .join("\n");
}

/** Whether a name, such as `KeyLimits.fair`, belongs to options and not to a class or a context. */
export function isOption(name: string): boolean {
  const [owner = ""] = name.split(".");
  return !CLASSES.includes(owner) && !CONTEXTS.includes(owner);
}

/** Returns names such as `TaskHandle.cancel`, for the classes, the contexts, and all options that they take. */
export function surfaceOf(sources: string): Set<string> {
  const code = sources.replace(/^ *\/\*\*.*?\*\/\n/gms, (comment) => (comment.includes("@internal") ? "internal" : ""));
  const declarations = Map.groupBy(code.matchAll(DECLARATION), ([, name]) => name);
  const owners = new Set([...CLASSES, ...CONTEXTS, "QuorateOptions"]);
  for (const name of owners)
    assert.ok(declarations.has(name), `${name} is not declared: update ${import.meta.filename}`);
  const surface = new Set<string>();
  const visit = (owner: string, name: string): void => {
    const isOptions = isOption(owner);
    for (const [, , head = "", body = ""] of declarations.get(name) ?? []) {
      for (const base of head.match(TYPE_NAME) ?? []) {
        if (isOptions) owners.add(base);
        else if (CONTEXTS.includes(owner)) visit(owner, base);
      }
      for (const [text, member] of body.matchAll(MEMBER)) {
        if (member === "constructor") continue;
        surface.add(`${owner}.${member}`);
        for (const type of text.match(isOptions ? TYPE_NAME : ARGUMENT) ?? []) owners.add(type);
      }
    }
  };
  for (const owner of owners) visit(owner, owner);
  return surface;
}
