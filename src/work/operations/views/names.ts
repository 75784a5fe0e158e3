/** Lists task types and queues, with bounds on what one request reads. */
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { readableNames } from "../../../client/kv/list-names.ts";
import type { Operator } from "../operator.ts";

/** Where a store that counts by scanning may stop. The count is then a lower bound. */
export const MAX_COUNT = 100_000;
export const MAX_NAMES = 1_000;
/** Leaves the connection free for the requests of other operators. */
const CONCURRENCY = 50;

export function namesOf(kind: "task" | "queue", operator: Operator): Promise<readonly string[]> {
  const names = operator.names?.get(kind) ?? readNames(kind, operator);
  operator.names?.set(kind, names);
  return names;
}

async function readNames(kind: "task" | "queue", { q, call }: Operator): Promise<readonly string[]> {
  const first = async (all: AsyncIterable<string>): Promise<string[]> => {
    const names: string[] = [];
    for await (const name of all) if (names.push(name) > MAX_NAMES) break;
    return names;
  };
  return await (kind === "queue" ? q.queueNames(call) : first(q.tasks.types(call))).catch(async (error: unknown) => {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    // The role may still read some of them.
    using ctx = new OperationContext(q.store.clock, call);
    return await first(readableNames(q.store, kind, ctx));
  });
}

export async function mapBatched<In, Out>(items: readonly In[], load: (item: In) => Promise<Out>): Promise<Out[]> {
  const results: Out[] = [];
  for (let at = 0; at < items.length; at += CONCURRENCY) {
    results.push(...(await Promise.all(items.slice(at, at + CONCURRENCY).map(load))));
  }
  return results;
}

export function nullIfDenied(error: unknown): null {
  if (hasCode(error, "PERMISSION_DENIED")) return null;
  throw error;
}
