/** Gives a worker's `Attempt` a task from a history. It has no claim and no store, and its writes are discarded. */

import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { hiddenPartition } from "../../../storage/layout.ts";
import type { StepData } from "../../format/steps/step-format.ts";
import { withInputTypes } from "../../format/task/format.ts";
import type { Job } from "../../format/task/record.ts";
import { OverrideView } from "../../limits/override-view.ts";
import type { TaskHooks } from "../../run/hooks.ts";
import type { DryRun, StepRunnerParts } from "../../run/run-parts.ts";
import { decodeOutcome, type StoredOutcome } from "../../store/dependencies.ts";
import type { AnyTaskOptions } from "../../store/options/options.ts";
import { DEFAULT_STEPS } from "../../store/options/step-defaults.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { TaskTypeState } from "../../store/type-state.ts";
import { Attempt, type AttemptParts, type Handler } from "../attempt/attempt.ts";
import { ClaimedTask } from "../attempt/claimed-task.ts";
import { decryptionErrorOf } from "../attempt/decryption-check.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";
import type { TaskHistory } from "./history-format.ts";
import { ReadOnlyStore } from "./read-only-store.ts";

/** The code under test. */
export interface Workflow {
  readonly typeContext: TaskTypeContext;
  readonly options: AnyTaskOptions;
  readonly handler: Handler;
  readonly hooks: TaskHooks | undefined;
}

export class ReplayedTask extends ClaimedTask {
  readonly #worker: TaskWorkerParts;
  readonly #history: TaskHistory;
  readonly #dryRun: DryRun;
  readonly #hooks: TaskHooks | undefined;

  constructor(workflow: Workflow, history: TaskHistory, data: StepData, dryRun: DryRun) {
    const worker = workerOf(workflow);
    super(worker, deliveryOf(history), { hasNotices: () => false });
    this.#worker = worker;
    this.#history = history;
    this.#dryRun = dryRun;
    this.#hooks = workflow.hooks;
    this.callerScope = { isActive: true };
    const { log } = this.stepParts();
    for (const [path, value] of data) log.data.set(path, value);
  }

  override stepParts(): StepRunnerParts {
    return { ...super.stepParts(), dryRun: this.#dryRun };
  }

  /** @throws QuorateError if a worker could not decrypt the task */
  newAttempt(handler: Handler): Attempt<unknown> {
    const worker = this.#worker;
    const checkpoint = byteStringOfText(this.#history.checkpoint) || null;
    const undecryptable = decryptionErrorOf(worker.typeContext, this, checkpoint);
    if (undecryptable !== null) throw undecryptable;
    const outcomes = JSON.parse(this.#history.dependencies) as readonly StoredOutcome[];
    const dependencies: AttemptParts["dependencies"] = (_, onLostRead) =>
      Promise.all(outcomes.map((each) => decodeOutcome(worker.typeContext, each, onLostRead)));
    const parts = { worker, dependencies, isOutOfTime: () => false, hooks: this.#hooks };
    return new Attempt(parts, this, handler, checkpoint, () => 0);
  }
}

/** Has the parts that an attempt uses. The others claim and settle tasks. */
function workerOf({ typeContext: given, options }: Workflow): TaskWorkerParts {
  const store = new ReadOnlyStore(given.store, null);
  const typeContext = { ...given, store, state: new TaskTypeState(store, given.type), debounces: new Map() };
  const { attempts = 5, schema } = options;
  const parts: Partial<TaskWorkerParts> = {
    typeContext,
    typeOptions: options,
    attempts,
    schema,
    steps: { ...DEFAULT_STEPS, ...options.steps },
    retry: options.retry ?? {},
    overrides: new OverrideView(typeContext, {}),
    limits: { runMs: Number.POSITIVE_INFINITY, startMs: null, heartbeatMs: Number.POSITIVE_INFINITY },
    deadlineMs: Number.POSITIVE_INFINITY,
    onShutdown: "default",
  };
  return parts as TaskWorkerParts;
}

function deliveryOf({ job, attempt, priority, submittedAt }: TaskHistory): Delivery<Job> {
  const value = withInputTypes(JSON.parse(job), job) as Job;
  const messageId = value.run ?? "";
  const envelope = { l: hiddenPartition(0), p: priority, at: submittedAt };
  const delivery: Partial<Delivery<Job>> = {
    value,
    attempt,
    priority,
    messageId,
    sentAt: submittedAt,
    // Lower than any holder's, so a resource that checks it refuses the replay.
    fence: 0n,
    held: true,
    hasRunBefore: true,
    stored: { key: "", messageId, createRevision: 0, stored: { envelope, payload: "", decodeError: null } },
    onLost: () => undefined,
    write: async () => undefined,
  };
  return delivery as Delivery<Job>;
}
