/** Watches a queue's wake-up keys and pause key for a consumer. */
import type { Store } from "../../connection/store.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { prefixRange } from "../../kv/requests.ts";
import { isHidden, type Layout, visiblePartition } from "./layout.ts";
import type { Partitions } from "./partitions.ts";
import type { PauseState } from "./pause.ts";

interface Watched {
  readonly store: Store;
  readonly layout: Layout;
  readonly partitions: Partitions;
  readonly pause: PauseState;
}

/**
 * Updates `partitions` and `pause` until the signal is aborted. The watch follows the cluster's leader, which sees
 * commits before the other members.
 */
export async function watchWakeUps(
  { store, layout, partitions, pause }: Watched,
  signal: AbortSignal,
  onChange: () => void,
): Promise<void> {
  for (let hasMoved = true; hasMoved; ) {
    hasMoved = false;
    const route = store.preferLeader?.();
    for await (const { events } of listAndWatch(store, prefixRange(layout.wakes), { signal })) {
      const now = store.clock.now();
      for (const { kv, type } of events) {
        if (kv.key === layout.paused) {
          pause.observe(type === "put");
          partitions.wakeAll(now);
        } else {
          // Only earlier releases put the wake-up key of a hidden partition.
          const partition = Number.parseInt(kv.key.slice(layout.wakes.length), 16);
          partitions.wake(visiblePartition(partition), kv.modRevision, now, isHidden(partition) ? "" : kv.value);
        }
      }
      onChange();
      // Do not move the watch while the queue is paused: the new watch could miss the deletion of the pause key.
      hasMoved = store.preferLeader?.() !== route && !pause.isPaused;
      if (hasMoved) break;
    }
  }
}
