/** The dependencies of two-phase recovery. */

import type { Store } from "../../client/connection/store.ts";
import type { Participant, TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import type { CoordinatorId } from "./coordinator-id.ts";
import type { OutcomeLog } from "./outcome-log.ts";
import type { Slots } from "./slots.ts";

export interface RecoveryContext {
  readonly store: Store;
  readonly realm: CoordinatorId;
  readonly slots: Slots;
  readonly outcomeLog: OutcomeLog;
  readonly participants: ReadonlyMap<string, Participant<object>>;
  /** Returns true if this process is still running the transaction. */
  isInFlight(name: TransactionName): boolean;
  /** Called when recovery has committed or aborted a branch, or has finished applying a slot's commit decision. */
  ended(name: TransactionName, outcome: Outcome): void;
  /** Enqueues the tasks and messages of committed transactions, and resolves to the errors. */
  applyOutboxes(): Promise<readonly unknown[]>;
}
