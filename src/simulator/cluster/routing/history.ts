/** What the callers and owners of the routing workload have done, for `checkers/routing.ts`. */
import type { SharedContext } from "../recipes/client-context.ts";

export const PARTITIONS_NAME = "rooms";
/** A callback stores the index of its `CallbackRun` under this prefix and its key. */
export const STATE_PREFIX = "rooms/";

export interface RoutedCallRecord {
  readonly key: string;
  readonly idempotent: boolean;
  /** Why the caller saw each attempt fail. */
  readonly failures: string[];
  /** `"stored"` if the owner acknowledged its write, `"failed"` if it reported an error, or the code of the call's error. */
  outcome?: string;
}

export interface CallbackRun {
  /** The index of the call. */
  readonly call: number;
  readonly key: string;
  /** The incarnation that ran it. */
  readonly owner: string;
  readonly partition: number;
  readonly fence: number;
  /** Whether an earlier callback for the key was still running in that incarnation. */
  readonly overlaps: boolean;
  /** The code of the write's error, if it had one. */
  error?: string;
}

export interface RoutingHistory {
  readonly calls: RoutedCallRecord[];
  readonly runs: CallbackRun[];
}

const histories = new WeakMap<SharedContext, RoutingHistory>();

export function routingHistoryOf(shared: SharedContext): RoutingHistory {
  const history = histories.get(shared) ?? { calls: [], runs: [] };
  histories.set(shared, history);
  return history;
}
