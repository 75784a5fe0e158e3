/** Refuses to pause or limit a task type or queue whose name is probably misspelled, because the change would create it. */

import type { Command } from "commander";
import { hasCode } from "../../client/context/operation-context.ts";
import { hasKeys } from "../../client/kv/list-names.ts";
import { namePrefix } from "../../client/kv/names.ts";
import type { LibraryContext } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { jsonText } from "./work-arguments.ts";

type Kind = "task" | "queue";
type Context = Pick<LibraryContext, "q"> & { readonly call: LibraryContext["call"] };

const NOUNS = { task: "task type", queue: "queue" };

export function addAllowUnknown(command: Command, kind: Kind): Command {
  return command.option("--allow-unknown", `accept a ${NOUNS[kind]} that the store has not seen yet`);
}

export async function requireKnown(context: Context, command: Command, kind: Kind, name: string): Promise<void> {
  if (command.opts<{ allowUnknown?: true }>().allowUnknown) return;
  // Workers, settings and pauses have keys under the name too. A role may be allowed to make the change, and not to read them.
  if (await hasKeys(context.q.store, namePrefix(kind, name), context.call).catch(ifDenied(true))) return;
  const schedules = kind === "task" ? await context.q.schedules.list(context.call).catch(ifDenied([])) : [];
  if (schedules.some(({ task }) => task === name)) return;
  for await (const row of context.q.store.databaseServer?.inboxRows?.(context.call ?? {}) ?? [])
    if (row.kind === kind && row.name === name) return;
  throw usageError(
    `the store has no ${NOUNS[kind]} ${jsonText(name)}: check the name with "quorate ${kind} list", or add --allow-unknown`,
  );
}

function ifDenied<T>(value: T): (error: unknown) => T {
  return (error) => {
    if (hasCode(error, "PERMISSION_DENIED")) return value;
    throw error;
  };
}
