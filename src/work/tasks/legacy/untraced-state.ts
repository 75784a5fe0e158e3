/** Release 0.1 handed back a task's only attempt without recording that it had run. */
import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Returns a function that tells whether such a task may have a checkpoint or progress value. It reads once, and not for each task. */
export function untracedStateCheck({ store, keys }: TaskTypeContext): () => Promise<boolean> {
  const first = { keysOnly: true, limit: 1, maxCount: 0 };
  const reads = { pages: keys.savedStates.map((prefix) => getPrefixOp(prefix, first)) };
  let found: Promise<boolean> | null = null;
  return () =>
    (found ??= readNamed(store, reads, {}).then(
      ({ pages }) => pages.some(({ kvs }) => kvs.length > 0),
      () => {
        found = null;
        return true;
      },
    ));
}
