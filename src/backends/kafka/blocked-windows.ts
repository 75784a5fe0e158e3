/** Reports a partition whose window stays full behind one unfinished record. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";
import { BlockedPartition } from "../../work/topics/blocked-partition.ts";
import { formatOffset } from "./layout.ts";
import type { Window } from "./window.ts";

/** A busy key fills the window too, but its position advances within this time. */
const BLOCKED_MS = 5_000;

export class BlockedWindows {
  readonly #clock: Clock;
  readonly #description: string;
  readonly #states = new WeakMap<Window, { readonly warning: BlockedPartition; isChecking: boolean }>();

  constructor(clock: Clock, description: string) {
    this.#clock = clock;
    this.#description = description;
  }

  /** Call it when a full window has no record to deliver. `lifetime` is that of its assignment. Never rejects. */
  async check(window: Window, lifetime: Pick<OperationContext, "sleep" | "isDone">): Promise<void> {
    const { partition } = window.reader;
    const state = this.#states.get(window) ?? {
      warning: new BlockedPartition(`partition ${partition} of ${this.#description}`),
      isChecking: false,
    };
    if (state.isChecking) return;
    this.#states.set(window, state);
    state.isChecking = true;
    for (let record = window.blocker; record !== undefined; record = window.blocker) {
      await lifetime.sleep(BLOCKED_MS).catch(() => undefined);
      if (lifetime.isDone) return;
      if (window.blocker !== record) continue;
      const blocker = { key: record.key?.toString(), offset: formatOffset(partition, record.offset) };
      state.warning.report(this.#clock, blocker, "the messages after it have filled the consumer's buffer");
    }
    state.isChecking = false;
  }
}
