import type { Store } from "../../connection/store.ts";
import type { TtlLeases } from "../../session/ttl-leases.ts";
import type { Layout } from "../queue/layout.ts";
import type { ExtraOps } from "../queue/sender.ts";
import type { CompletionWatcher } from "./completion-watcher.ts";
import type { SubmitOptions } from "./options.ts";
import type { Job, TaskKeys } from "./record.ts";

/** Where a type's tasks are, and for how long what came of them is kept. */
export interface TaskTypeContext {
  readonly type: string;
  readonly store: Store;
  readonly layout: Layout;
  readonly keys: TaskKeys;
  readonly resultLeases: TtlLeases;
  /** Of any type's tasks; one for all who wait in this program. */
  readonly completionWatcherFor: (type: string) => CompletionWatcher;
  /** Writes a task's message and open record. Returns false if a comparison of `beside` failed. */
  readonly enqueue: (job: Job, options: SubmitOptions, extraOps: ExtraOps) => Promise<boolean>;
}
