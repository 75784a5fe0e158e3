/** Turns a method's tasks into the writes that commit with its record. */
import type { Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import type { Admit, StagedPart, StagedWrite, Staging } from "../../client/kv/staging.ts";
import { assert } from "../../errors.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { SubmitOptions } from "../../work/tasks/store/options/options.ts";
import type { StoredInput } from "../../work/tasks/store/task-codec.ts";
import type { TaskType } from "../../work/tasks/tasks.ts";
import { STEP_TIMEOUT_MS } from "../store/type-state.ts";

export interface Effect {
  readonly type: TaskType<unknown, unknown>;
  readonly input: StoredInput;
  readonly options: SubmitOptions;
  /** For a message. It replaces the ID from the client's clock, by which the tasks of one key are ordered. */
  readonly messageId?: ByteString;
  /** For a message or wake-up: the entity type whose `start()` runs it. */
  readonly runBy?: string;
}

export interface StagedEffect {
  readonly effect: Effect;
  readonly taskId: string;
  readonly write: StagedWrite;
  readonly destination: ByteString;
  readonly admit: Admit;
  readonly part: StagedPart | undefined;
}

/** Validates the task, and computes its writes. */
export async function stageEffect(effect: Effect): Promise<StagedEffect> {
  const { type, input, options, messageId } = effect;
  let staged: Omit<StagedEffect, "effect" | "taskId"> | undefined;
  const add: Staging["add"] = async (write, destination, _options, admit, part) => {
    // An outbox is applied after its transaction, so the sender's next message could overtake one that waits there.
    staged = { write: messageId === undefined ? write : { ...write, isImmediate: true }, destination, admit, part };
    return null;
  };
  const staging: Staging = { run: (call) => call(), add, ...(messageId !== undefined && { messageId }) };
  const { id } = await type.submitWith(input, options, { kind: "transaction", staging });
  assert(staged !== undefined, "a task was submitted without a write");
  return { effect, taskId: id, ...staged };
}

/**
 * Checks the limits of the task's type, as a submission does.
 * @param earlier the tasks that precede it in the same write
 * @throws QuorateError `QUEUE_FULL`
 */
export async function admitEffect(
  store: Store,
  { destination, admit, part }: StagedEffect,
  earlier: readonly StagedEffect[],
): Promise<void> {
  using ctx = new OperationContext(store.clock, { timeoutMs: STEP_TIMEOUT_MS });
  await admit(earlier.filter((each) => each.destination === destination).length, ctx, 1);
  await part?.admit(earlier.filter((each) => each.part?.prefix === part.prefix).length, ctx, 1);
}

export function bytesOfEffects(effects: readonly StagedEffect[]): number {
  let bytes = 0;
  for (const { write } of effects) for (const { key, value } of write.puts) bytes += key.length + value.length;
  return bytes;
}
