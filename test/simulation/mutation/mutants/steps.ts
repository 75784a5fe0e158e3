/** Mutants of durable steps: fencing, replay, messages, children, suspension and each scenario. */
import type { Mutant } from "../mutant.ts";

const tasks = "src/work/tasks";
const BULK_CANCEL = "src/work/tasks/bulk/cancel.ts";
const common = { module: "work", engine: "any", profile: "steps" } as const;

export const steps: readonly Mutant[] = [
  {
    ...common,
    name: "step-without-fence",
    description: "A step is stored without checking the task's claim, so a former holder overwrites a newer result.",
    source: "Kleppmann 2016, how to do distributed locking",
    profile: "paused workflows",
    patches: [
      {
        file: `${tasks}/worker/attempt/claimed-task.ts`,
        text: "operations.length === 0 ? undefined : await delivery.write(operations);",
        replacement:
          "void (await delivery.claim.session.store.txn({ compare: [], success: operations, failure: [] }));",
      },
    ],
  },
  {
    ...common,
    name: "step-key-changes",
    description: "A step's idempotency key includes its start time, so another service cannot recognize a repetition.",
    source: "docs/internals/steps.md, keys",
    patches: [
      {
        file: "src/work/tasks/run/steps/step-functions.ts",
        text: "      key: idempotencyKey(step),",
        replacement: '      key: idempotencyKey(step) + ":" + step.startedAt,',
      },
    ],
  },
  {
    ...common,
    name: "retry-drops-steps",
    description: "A retry does not restore the steps of a failed task, so its finished steps run again.",
    source: "docs/internals/steps.md, retry",
    patches: [
      {
        file: "src/work/tasks/admin/repair/retry-plan.ts",
        text: "  return { orphans,",
        replacement:
          '  for (const step of steps) if (step.kind === "step") data.delete(PATHS.step(step));\n  return { orphans,',
      },
    ],
  },
  {
    ...common,
    name: "suspension-ignores-notices",
    description: "A task suspends although a message has arrived since it read its inbox, and is never resumed.",
    source: "docs/internals/steps.md, no lost wake-up",
    patches: [
      {
        file: `${tasks}/format/transitions.ts`,
        text: '    compare.push(comparison(notices, { modRevision: seenRevision + 1 }, "<", prefixEnd(notices)));\n',
        replacement: "",
      },
    ],
  },
  {
    ...common,
    name: "suspension-uses-attempt",
    description: "A suspension counts as an attempt, so a task that waits often enough fails.",
    source: "docs/internals/steps.md, the suspend transaction",
    patches: [
      {
        file: "src/work/queue/delivery/delivery.ts",
        text: 'attempt === "uncounted" ? count.uncountOps()',
        replacement: 'attempt === "uncounted" ? count.countOps()',
      },
    ],
  },
  {
    ...common,
    name: "received-message-kept",
    description: "A receive does not delete its message from the store, so a later run receives it again.",
    source: "docs/internals/steps.md, message or timeout",
    profile: "shared message names",
    patches: [{ file: "src/work/tasks/run/log/step-log.ts", text: "      values.set(path, null);\n", replacement: "" }],
  },
  {
    ...common,
    name: "message-id-ignored",
    description: "A send does not look for the marker of its message's ID, so a repeated send delivers it twice.",
    source: "docs/internals/steps.md, the send transaction",
    profile: "shared message names",
    patches: [
      {
        file: "src/work/tasks/admin/messages/mailbox.ts",
        text: '  if (found.has(idKey)) return "duplicate";\n',
        replacement: "",
      },
    ],
  },
  {
    ...common,
    name: "child-before-its-step",
    description:
      "A call stores its step after submitting the child, so a crash in between leaves a child without a call.",
    source: "docs/internals/steps.md, the call transaction",
    patches: [
      {
        file: "src/work/tasks/run/steps/children.ts",
        text: "      success,\n",
        replacement: "      success: [],\n",
      },
      {
        file: "src/work/tasks/run/steps/children.ts",
        text: "  if (isWritten) return { step, ending: null };",
        replacement: "  if (isWritten) return await log.write({ step }).then(() => ({ step, ending: null }));",
      },
    ],
  },
  {
    ...common,
    name: "cancelled-child-not-reported",
    description: "A child that is cancelled while no worker holds it reports no outcome, so its parent waits forever.",
    source: "docs/internals/steps.md, ending a child",
    profile: "cancelled workflows",
    patches: [
      {
        file: `${tasks}/admin/changes/finish-unclaimed.ts`,
        text: "archive, parent }",
        replacement: "archive, parent: undefined }",
      },
    ],
  },
  {
    ...common,
    name: "children-not-cancelled",
    description: "Cancelling a suspended task leaves its children running.",
    source: "docs/internals/steps.md, cancellation",
    profile: "cancelled workflows",
    patches: [
      {
        file: `${tasks}/admin/changes/finish-unclaimed.ts`,
        text: "  if (archive !== null) await withSteps?.(archive.data);\n",
        replacement: "",
      },
    ],
  },
  {
    ...common,
    name: "purged-child-not-reported",
    description: "A purge writes only its deletions, so the parent of a purged child waits forever.",
    source: "docs/internals/steps.md, ending a child",
    profile: "cancelled workflows",
    patches: [
      {
        file: "src/work/storage/bulk.ts",
        text: '...batch.map(({ request }): RequestOp => ({ type: "txn", request })),',
        replacement:
          '...batch.map(({ request }): RequestOp => ({ type: "txn", request: request.success.some((op) => op.type === "put") ? request : { ...request, success: request.success.filter((op) => op.type !== "txn") } })),',
      },
    ],
  },
  {
    ...common,
    name: "step-failures-not-stored",
    description: "A step's failures are not stored, so its attempts start again after a suspension.",
    source: "the documentation of TaskStepOptions.attempts",
    profile: "scenario retries",
    patches: [
      {
        file: "src/work/tasks/run/steps/step-retries.ts",
        text: "{ ...step, dueAt, error }",
        replacement: "{ ...step, failures: undefined, dueAt, error }",
      },
    ],
  },
  {
    ...common,
    name: "step-timeout-only-aborts",
    description: "A step's timeout only aborts its signal, so a function that ignores the signal is not retried.",
    source: "the documentation of TaskStepOptions.timeoutMs",
    profile: "scenario retries",
    patches: [{ file: "src/work/tasks/run/steps/step-functions.ts", text: "      reject(error);\n", replacement: "" }],
  },
  {
    ...common,
    name: "suspension-outlasts-deadline",
    description: "A suspended task is not resumed at its deadline, so it waits forever.",
    source: "the documentation of TaskOptions.deadlineMs",
    profile: "scenario deadline",
    patches: [
      {
        file: `${tasks}/worker/attempt/claimed-task.ts`,
        text: "Math.min(dueMs, this.#deadlineAt)",
        replacement: "dueMs",
      },
    ],
  },
  {
    ...common,
    name: "suspended-task-skips-cleanup",
    description: "A suspended task is cancelled without a worker, so its cleanup steps never run.",
    source: "the documentation of RunningTask.onCancel",
    profile: "scenario cleanup",
    patches: [
      { file: `${tasks}/store/steps/read-steps.ts`, text: "    getOp(root + PATHS.cleanups),\n", replacement: "" },
    ],
  },
  {
    ...common,
    name: "continuation-forgets-message-ids",
    description: "A continuation deletes the IDs of received messages, so a repeated send delivers one twice.",
    source: "the documentation of RunningTask.continueWith",
    profile: "scenario continuation",
    patches: [
      {
        file: "src/work/tasks/run/log/carry-over.ts",
        text: "received.messages - KEPT_MESSAGE_IDS",
        replacement: "received.messages",
      },
    ],
  },
  {
    ...common,
    name: "start-drops-message",
    description: "A send that starts its task does not write the message, which is acknowledged and lost.",
    source: "the documentation of TaskMessageOptions.start",
    profile: "scenario continuation",
    patches: [
      {
        file: "src/work/tasks/admin/messages/mailbox.ts",
        text: "{ success: writes }",
        replacement: "{ success: [] }",
      },
    ],
  },
  {
    ...common,
    name: "continuation-drops-published",
    description: "A continuation deletes the published values, so a reader sees a value disappear.",
    source: "the documentation of RunningTask.publish",
    profile: "scenario publish",
    patches: [
      {
        file: "src/work/tasks/run/log/carry-over.ts",
        text: "  await trimStreams(log);\n",
        replacement:
          "  await trimStreams(log);\n  for (const path of [...log.data.keys()]) if (path.startsWith(OUTPUTS.allPublished)) await log.put(new Map([[path, null]]));\n",
      },
    ],
  },
  {
    ...common,
    name: "stream-restarts-offsets",
    description: "A resumed task ignores the stored end of its stream, and overwrites earlier entries.",
    source: "the documentation of RunningTask.append",
    profile: "scenario stream",
    patches: [
      {
        file: "src/work/tasks/run/steps/outputs.ts",
        text: "headsIn(this.#parts.log.data)",
        replacement: "new Map()",
      },
    ],
  },
  {
    ...common,
    name: "patch-not-stored",
    description: "A patch marker is not stored, so the replay of a new task takes the old branch.",
    source: "the documentation of RunningTask.patched",
    profile: "scenario patch",
    patches: [
      {
        file: "src/work/tasks/run/steps/deploy-guards.ts",
        text: "    if (stored === undefined) runner.mark(path, String(answer));\n",
        replacement: "",
      },
    ],
  },
  {
    ...common,
    name: "child-messages-share-id",
    description: "A child's handle uses a message's name as its ID, so later messages are dropped as duplicates.",
    source: "the documentation of ChildHandle.send",
    profile: "scenario spawn",
    patches: [
      {
        file: "src/work/tasks/run/steps/child-calls.ts",
        text: "{ id: key, signal }",
        replacement: "{ id: message, signal }",
      },
    ],
  },
  {
    ...common,
    name: "continuation-frees-held-slot",
    description:
      "A continuation gives up its slot despite holdWhileWaiting, so another task of the key runs in between.",
    source: "the documentation of KeyLimits.holdWhileWaiting",
    profile: "scenario heldSlot",
    patches: [
      {
        file: `${tasks}/worker/attempt/claimed-task.ts`,
        text: "carried, effects, keepsSlot }",
        replacement: "carried, effects }",
      },
    ],
  },
  {
    ...common,
    name: "continuation-forgets-requests",
    description: "A continuation deletes the IDs of earlier runs' requests, so a repeated request is handled again.",
    source: "the documentation of TaskHandle.request",
    profile: "scenario request",
    patches: [
      {
        file: "src/work/tasks/run/log/carry-over.ts",
        text: "at >= KEPT_REQUESTS",
        replacement: "at < KEPT_REQUESTS",
      },
    ],
  },
  {
    ...common,
    name: "request-taken-unmarked",
    description:
      "A receive takes a request without marking its ID, so the caller gives up on a request that gets a reply.",
    source: "docs/internals/steps.md, requests",
    profile: "scenario request",
    patches: [
      {
        file: "src/work/tasks/run/steps/step-runner.ts",
        text: "finish = { ...finish, writes: call.writesOnMessage(step, message.id) };",
        replacement: "",
      },
    ],
  },
  {
    ...common,
    name: "race-loser-runs-again",
    description:
      "A replay starts an unfinished step before it knows that the step has lost a race and was compensated.",
    source: "the documentation of RunningTask.race",
    profile: "scenario race",
    patches: [
      {
        file: "src/work/tasks/run/steps/step-retries.ts",
        text: "starting !== null || call.wasHeld || runner.replay.isBehind ? started.startedAt : undefined",
        replacement: "undefined",
      },
    ],
  },
  {
    ...common,
    name: "bulk-cancels-dependencies-first",
    description: "A bulk cancellation takes blocked tasks in the order of their IDs, so their dependants run or fail.",
    source: "docs/internals/work.md, bulk operations",
    profile: "scenario bulkCancellation",
    patches: [{ file: BULK_CANCEL, text: "await cancellation.cancelDependants(blocked);", replacement: "" }],
  },
  {
    ...common,
    name: "bulk-cancels-children-first",
    description: "A bulk cancellation takes one type after another, so a parent sees the end of its child.",
    source: "docs/internals/work.md, bulk operations",
    profile: "scenario bulkCancellation",
    patches: [{ file: BULK_CANCEL, text: '(task.state !== "running" && !isChild(task))', replacement: "true" }],
  },
];
