import type { Hold } from "../../client/coordination/hold.ts";
import { listAndWatch } from "../../client/kv/list-and-watch.ts";

/**
 * Resolves when the hold's key is deleted externally, for example by an administrator or by `lease revoke`. A `Hold`
 * does not watch its own key.
 *
 * @param signal stops the watch; the promise then never resolves
 */
export async function waitForEviction(hold: Hold, signal: AbortSignal): Promise<void> {
  const { key, session } = hold;
  for await (const { kvs } of listAndWatch(session.store, { key, rangeEnd: "" }, { signal })) {
    if (kvs.get(key)?.createRevision !== Number(hold.fence)) return;
  }
  return new Promise(() => undefined);
}
