/**
 * The rules and limits of what an operator may enter. A front end checks its flags and fields with them before it reaches the
 * store, so that an error names the flag or field.
 */

import type { StandardSchema } from "../client/kv/standard-schema.ts";
import { MAX_PAYLOAD_BYTES } from "./storage/chunks.ts";
import { STATE_OF, type TaskStage, type TaskState } from "./tasks/format/stage.ts";
import { MAX_MESSAGE_BYTES } from "./tasks/format/steps/step-format.ts";
import { LABEL_NAME, MAX_LABEL_BYTES, MAX_LABELS } from "./tasks/format/task/labels.ts";
import { isEncoded } from "./tasks/store/value-envelope.ts";
import type { TaskType } from "./tasks/task-type.ts";

export { isTaskKey } from "./schedules/stored-schedule.ts";
export { debounceOptions } from "./storage/debounce.ts";
export type { TaskFilter } from "./tasks/admin/listing/filter.ts";
export { dryRunResult } from "./tasks/admin/repair/rewind-expectation.ts";
export { stepName } from "./tasks/format/steps/step-format.ts";
export { taskLabels } from "./tasks/format/task/labels.ts";
export { LIMIT_CHANGES } from "./tasks/limits/set-limits.ts";
export { rejectUnique, uniqueOptions } from "./tasks/store/options/unique-options.ts";

export const LIMITS: Readonly<Record<"labels" | "labelBytes" | "messageBytes" | "payloadBytes", number>> & {
  readonly labelName: RegExp;
} = {
  labels: MAX_LABELS,
  labelName: LABEL_NAME,
  labelBytes: MAX_LABEL_BYTES,
  messageBytes: MAX_MESSAGE_BYTES,
  payloadBytes: MAX_PAYLOAD_BYTES,
};

/** Returns the stages that a filter can combine with these states. */
export function stagesOf(states: readonly TaskState[]): TaskStage[] {
  return (Object.keys(STATE_OF) as TaskStage[]).filter((stage) => states.includes(STATE_OF[stage]));
}

/** Whether JSON from outside has a key that would make it pass for a codec's output. */
export function hasReservedKey(json: unknown): boolean {
  return isEncoded(json);
}

/** Returns the schemas that this client has given the type's messages, by name. */
export function messageSchemasOf(type: TaskType<unknown, unknown>): Iterable<readonly [string, StandardSchema]> {
  return type.childType.typeContext.knownMessageSchemas() ?? [];
}
