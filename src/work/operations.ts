/**
 * An operator's actions and views, for the CLI, the dashboard and the HTTP API. Each takes public handles and returns
 * plain data, so that a front end only parses its input and presents the result.
 */

export { type Checkpoints, readCheckpoints, retryFromCheckpoints } from "./operations/checkpoints.ts";
export {
  asEncrypted,
  decryptBytes,
  type Encrypted,
  scheduleInput,
  schedulesToShow,
  tasksToShow,
  writableType,
} from "./operations/encryption.ts";
export { WORK_CHECKS } from "./operations/incidents/checks.ts";
export { type IncidentTasks, type ListedIncident, listIncidentTasks } from "./operations/incidents/incident-tasks.ts";
export {
  causeOf,
  type Finding,
  GRACE_MS,
  type Remark,
  type Result,
  wholeSeconds,
} from "./operations/incidents/result.ts";
export { isKnownName, isKnownTaskKey } from "./operations/known-names.ts";
export type { Operator } from "./operations/operator.ts";
export {
  deadLetterCount,
  isSameDeadLetter,
  pauseRevisionOf,
  revisionOfDeadLetters,
  revisionOfType,
} from "./operations/revisions.ts";
export {
  type BulkOutcome,
  changeShown,
  readShownLinks,
  readVersion,
} from "./operations/shown-tasks.ts";
export type { BulkOperation, SkippedTask } from "./operations/skipped-tasks.ts";
export {
  type ActivityFilter,
  type ActivityView,
  type FailingStepRow,
  readActivity,
} from "./operations/views/activity.ts";
export { type Affected, affectedBy, type EndingAction } from "./operations/views/affected.ts";
export { type QueueRow, queueRow, type TaskTypeRow, typeRow } from "./operations/views/counts.ts";
export { countFiltered, type FilteredCounts, pageToCount } from "./operations/views/filtered-counts.ts";
export { heldBySentence, type SentencePart } from "./operations/views/held-by-sentence.ts";
export {
  readKeyBacklogs,
  type TaskKeyFilter,
  type TaskKeyRow,
  type TaskKeyRows,
} from "./operations/views/key-backlogs.ts";
export { readOutputs, readStreamBackwards, type StreamEntry, type StreamRow } from "./operations/views/outputs.ts";
export { type Repair, type Repairable, readAbandonment } from "./operations/views/repairs.ts";
export { findById, findByLabels } from "./operations/views/search.ts";
export { readTypeSettings } from "./operations/views/settings.ts";
export type { StepAttempts } from "./operations/views/step-attempts.ts";
export { readStepDurations, type StepDuration, type StepDurations } from "./operations/views/step-durations.ts";
export { resultsOfSteps } from "./operations/views/step-results.ts";
export {
  type Explanation,
  explainTask,
  explainTasks,
  hasMessage,
  type Membership,
  readStep,
} from "./operations/views/task.ts";
export { readTotals, type Totals } from "./operations/views/totals.ts";
export { readWorkers, type WorkerStatus } from "./operations/views/workers.ts";
export type { SettingsView } from "./tasks/admin/listing/settings-view.ts";
export { readGroupStatuses } from "./tasks/admin/listing/timeline.ts";
export type { TaskRetryOptions } from "./tasks/admin/repair/retry.ts";
export { isAsShown } from "./tasks/bulk/as-shown.ts";
export type { CancelAllOptions } from "./tasks/bulk/cancel.ts";
export type { TaskPurgeOptions } from "./tasks/bulk/remove.ts";
export { isUndecoded } from "./tasks/store/value-envelope.ts";
export { readHeldByOf } from "./tasks/views/held-by.ts";
