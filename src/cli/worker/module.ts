/** Loads and validates the module of `quorate worker`, and defines its task types. */

import type { Quorate } from "../../api/quorate.ts";
import type { TaskModule, TaskModuleHandlers, TaskWork, WorkerProcessOptions } from "../../api/worker-module.ts";
import type { TaskWorker } from "../../core.ts";
import { checkOptions, type Spec, STRICT } from "../../shared/arguments/check.ts";
import { classesOption } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type DefinedType, defineType, hooksOption, type SharedLimit } from "../../work/hosting.ts";
import { jsonText } from "../commands/work-arguments.ts";
import { usageError } from "../failure.ts";
import { exportsOf } from "../user-module.ts";

/** By task type. */
export type Workers = ReadonlyMap<string, TaskWorker>;

/** A task type whose worker has not started. */
const OPTIONS_EXPORT = "quorateWorker";

const OPTIONS: Spec<WorkerProcessOptions> = {
  logger: is.logger,
  classes: classesOption,
  hooks: hooksOption,
  shutdown: is.callback,
  shutdownTimeoutMs: is.timeout,
  api: is.secret(is.objectWith("", "types"), "an object { types, authorize }"),
  [STRICT]: true,
};

export async function loadWorkerModule(file: string): Promise<{ module: TaskModule; options: WorkerProcessOptions }> {
  const exported = await exportsOf(file, "an object that maps task types to handlers");
  let module = await exported["default"];
  // In CommonJS, named exports are properties of the default export.
  const { [OPTIONS_EXPORT]: property, ...others } = Object(module) as typeof exported;
  if (typeof module === "object" && property !== undefined && workOf(property) === null) module = others;
  const given = exported[OPTIONS_EXPORT] ?? property;
  const options = (workOf(given) === null ? given : undefined) as WorkerProcessOptions | undefined;
  return { module: module as TaskModule, options: checkOptions(`${file}: ${OPTIONS_EXPORT}`, options, OPTIONS) };
}

/**
 * @param concurrency overrides the module's settings
 * @param total applies to the types without a `sharedLimit` of their own
 */
export function defineTypes(
  q: Quorate,
  handlers: TaskModuleHandlers,
  file: string,
  concurrency?: number,
  total?: SharedLimit,
): DefinedType[] {
  const entries = typeof handlers === "object" && handlers !== null ? Object.entries(handlers) : [];
  const defined = entries.map(([type, entry]) => {
    const work = workOf(entry);
    if (work !== null) return defineType(q.tasks, type, work, concurrency, total);
    throw usageError(`${file} exports ${jsonText(entry)} for task type ${type}: expected a function or { handler, … }`);
  });
  if (defined.length === 0) throw usageError(`${file} exports no handlers: add at least one, keyed by task type`);
  return defined;
}

function workOf(entry: unknown): TaskWork | null {
  const work = (typeof entry === "function" ? { handler: entry } : entry) as TaskWork | undefined;
  return typeof work?.handler === "function" ? work : null;
}
