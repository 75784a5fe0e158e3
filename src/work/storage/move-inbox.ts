import type { Store } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";

/**
 * Makes the tasks and messages that SQL transactions have committed so far visible to a search. Later rows do not prolong
 * it. A full store moves none, and must still let the caller delete tasks.
 */
export async function moveInbox({ clock, databaseServer }: Store, ctx: OperationContext): Promise<void> {
  const now = clock.wallClock();
  try {
    while ((await databaseServer?.inbox?.moveUpTo(now, ctx.callOptions())) === false) ctx.throwIfDone();
  } catch (error) {
    if (!hasCode(error, "NO_SPACE")) throw error;
  }
}
