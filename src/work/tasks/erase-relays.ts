/** A relay that was committed before `erase()` can submit its task during the call. That task is still an earlier one. */

import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { keysOf } from "./format/child-outcome.ts";
import type { TaskLabels } from "./format/task/labels.ts";
import type { TaskReference } from "./format/task/record.ts";
import { isSubmittingType, type RelayedSubmission, recipientTypeOf } from "./format/task/sending-task.ts";
import type { TaskTypeContext } from "./store/type-context.ts";
import type { TaskType } from "./task-type.ts";

type TypeOf = (name: string) => TaskType<unknown, unknown>;

export class RelayedTasks {
  /** The keys of the records of those tasks. */
  readonly records: Set<ByteString> = new Set();
  readonly #typeOf: TypeOf;
  readonly #relays: TaskReference[] = [];

  constructor(typeOf: TypeOf) {
    this.#typeOf = typeOf;
  }

  /** Call it before reading the revision that the earlier tasks do not exceed. */
  async listRelays(types: readonly TaskTypeContext[], labels: TaskLabels, ctx: OperationContext): Promise<void> {
    for (const { type } of types.filter((each) => isSubmittingType(each.type))) {
      const filter = { ...ctx.callOptions(), labels, state: ["blocked", "waiting", "running"] } as const;
      for await (const { id } of this.#typeOf(type).list(filter)) this.#relays.push({ type, id });
    }
  }

  readonly add = (relayType: string, { id, duplicate }: RelayedSubmission): void => {
    if (!duplicate) this.records.add(keysOf({ type: recipientTypeOf(relayType) ?? relayType }).record(id));
  };

  /** Adds the tasks of the listed relays that are done. Call it once the others are withdrawn. */
  async addResults(ctx: OperationContext): Promise<void> {
    for (const { type, id } of this.#relays) {
      try {
        const status = await this.#typeOf(type).handle(id).status(ctx.callOptions());
        if (status.state === "done") this.add(type, status.result as RelayedSubmission);
      } catch (error) {
        if (!hasCode(error, "TASK_UNKNOWN")) throw error;
      }
    }
  }
}
