/** Explains why a filter has matched no task, if the name of its type or step may be mistyped. */

import { hasKeys } from "../../client/kv/list-names.ts";
import { namePrefix } from "../../client/kv/names.ts";
import type { LibraryContext } from "../client-options.ts";
import { oneLine } from "../failure.ts";
import { warn } from "../terminal.ts";
import type { Selection } from "./task-filter.ts";
import { jsonText } from "./work-arguments.ts";

/** Steps have no index, and a type may have millions of finished tasks. */
const MAX_EXAMINED = 2_000;

export type SelectionContext = Pick<LibraryContext, "q" | "terminal" | "format"> & {
  readonly call: LibraryContext["call"];
};

/** Never fails, because the command itself has succeeded. JSON is for scripts, which may treat a warning as an error. */
export async function explainEmptySelection(
  context: SelectionContext,
  type: string | undefined,
  { step }: Selection,
): Promise<void> {
  if (context.format === "json" || type === undefined) return;
  const problem = await problemOf(context, type, typeof step === "string" ? step : step?.name).catch(
    (error: unknown) => `no task matches, and the names could not be checked: ${oneLine(error)}`,
  );
  if (problem !== null) warn(context.terminal, problem);
}

async function problemOf(
  { q, call }: SelectionContext,
  type: string,
  step: string | undefined,
): Promise<string | null> {
  if (!(await hasKeys(q.store, namePrefix("task", type), call)))
    return `the type ${jsonText(type)} has no tasks and no workers: "quorate task list" shows the types`;
  if (step === undefined) return null;
  const stop = new AbortController();
  let seen = 0;
  const onProgress = ({ examined }: { readonly examined: number }): void => {
    seen = examined;
    if (seen >= MAX_EXAMINED) stop.abort();
  };
  try {
    if ((await q.tasks.type(type).count({ step: { name: step }, limit: 1, signal: stop.signal, onProgress })) > 0)
      return null;
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  }
  const which = stop.signal.aborted ? `none of the first ${seen} tasks` : "no task";
  return seen === 0
    ? null
    : `${which} of the type ${jsonText(type)} has a step named ${jsonText(step)}: "quorate task status --details" shows a task's steps`;
}
