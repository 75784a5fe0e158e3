/** Refuses to pause or limit a task type or queue whose name is probably misspelled, because the change would create it. */

import type { Command } from "commander";
import { isKnownName } from "../../work/operations.ts";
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
  if ((await isKnownName(context.q, kind, name, context.call)) !== false) return;
  throw usageError(
    `the store has no ${NOUNS[kind]} ${jsonText(name)}: check the name with "quorate ${kind} list", or add --allow-unknown`,
  );
}
