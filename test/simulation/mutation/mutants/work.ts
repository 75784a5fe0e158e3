/** Mutants of queues, tasks and schedules: message ownership, atomic writes and ordering. */
import type { Mutant } from "../mutant.ts";

const claim = "src/work/queue/store/claim.ts";
const messageGroup = "src/work/queue/delivery/message-group.ts";
const claimer = "src/work/queue/claims/claimer.ts";
const sender = "src/work/queue/send/sender.ts";
const delivery = "src/work/queue/delivery/delivery.ts";
const messageState = "src/work/handlers/attempts/message-state.ts";
const attemptCount = "src/work/queue/store/attempt-count.ts";
const schedules = "src/work/schedules/scheduler.ts";
const settler = "src/work/tasks/worker/task-settler.ts";

export const work: readonly Mutant[] = [
  {
    name: "ack-without-fence",
    module: "work",
    description:
      "A consumer settles a message without checking its claim, so after the claim expires it acknowledges a message that another consumer holds.",
    source: "Amazon SQS, receipt handles; Kleppmann 2016, how to do distributed locking",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: claim,
        text: "    const request = { compare: [this.condition].concat(compare), success, failure };",
        replacement: "    const request = { compare: [...compare], success, failure };",
      },
      {
        file: claim,
        text: "    if (!this.held) return Promise.reject(this.reason);\n    const { compare",
        replacement: "    const { compare",
      },
      {
        file: messageState,
        text: 'if (this.phase !== "held") throw',
        replacement: 'if (this.phase === "settling") throw',
      },
    ],
  },
  {
    name: "claim-without-compare",
    module: "work",
    description:
      "A consumer claims a message without checking that it is still unclaimed, so two consumers can hold it at once.",
    source: "docs/internals/work.md; Redis lists with a separate ownership key",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: claimer,
        text: "const compare = [isAbsent(claimsFrom, claimsEnd), this.#notPaused];",
        replacement: "const compare = [this.#notPaused];",
      },
    ],
  },
  {
    name: "retried-goes-behind",
    module: "work",
    description: "A message that awaits a retry does not block its message group, so later messages overtake it.",
    source: "Amazon SQS, FIFO queues: a message group is blocked until its first message is deleted",
    engine: "any",
    profile: "message groups",
    patches: [
      {
        file: messageGroup,
        text: '      if (settlement === "removed") return "continue";',
        replacement: '      if (settlement !== null) return "continue";',
      },
    ],
  },
  {
    name: "order-by-clocks",
    module: "work",
    description:
      "A message's position in its group depends only on the sender's clock, so clock skew can reorder messages.",
    source: "Lamport 1978, time, clocks, and the ordering of events",
    engine: "any",
    profile: "message groups",
    patches: [
      {
        file: "src/work/queue/store/entry.ts",
        // biome-ignore lint/suspicious/noTemplateCurlyInString: this is the file's source text
        text: "    compare: [isAbsent(`${groupPrefix}${sequence}`, end)],",
        replacement: "    compare: [],",
      },
    ],
  },
  {
    name: "group-released-with-messages",
    module: "work",
    description:
      "A consumer deletes a drained group's marker without checking for new messages, so those messages are never delivered.",
    source: "docs/internals/work.md; lost wake-ups",
    engine: "any",
    profile: "message groups",
    patches: [
      { file: messageGroup, text: "      compare: [isAbsent(key, rangeEnd)],", replacement: "      compare: []," },
    ],
  },
  {
    name: "id-not-compared",
    module: "work",
    description:
      "The send transaction does not check the deduplication ID, so a message that is sent twice is enqueued twice.",
    source: "Amazon SQS, deduplication ids",
    engine: "any",
    profile: "queues",
    patches: [
      { file: sender, text: "        ...(dedupeKey === null ? [] : [isAbsent(dedupeKey)]),\n", replacement: "" },
    ],
  },
  {
    name: "attempts-not-counted",
    module: "work",
    description:
      "Redeliveries are not counted as attempts, so a message that crashes its consumers is redelivered forever.",
    source: "Amazon SQS, maxReceiveCount; poison messages",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: attemptCount,
        text: "    this.needsStartWrite = alwaysWritesStart || prior !== null;",
        replacement: "    this.needsStartWrite = alwaysWritesStart;",
      },
      {
        file: attemptCount,
        text: "    this.isCounted = startsAtOnce && !this.needsStartWrite;",
        replacement: "    this.isCounted = !this.needsStartWrite && (startsAtOnce || prior !== null);",
      },
    ],
  },
  {
    name: "claim-outlives-its-session",
    module: "work",
    description:
      "A consumer is not notified when its session ends, so it keeps processing messages that other consumers have claimed.",
    source: "work/queue/store/claim.ts; Kleppmann 2016",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: claim,
        text: "    this.#unsubscribe = batcher.session.onEnd((reason) => this.end(() => reason));",
        replacement: "    this.#unsubscribe = () => undefined;",
      },
    ],
  },
  {
    name: "retried-in-two-steps",
    module: "work",
    description:
      "A delayed retry deletes the message and stores it again in separate transactions, so a crash in between loses it.",
    source: "docs/internals/work.md; RPOPLPUSH versus RPOP and LPUSH",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: delivery,
        text: '    await this.#commitSettlement("requeued", [deleteOp(message.key), putDelayed, ...additional]);',
        replacement:
          "    await this.#parts.claim.write({ request: { compare: [], success: [deleteOp(message.key)], failure: [] } });\n" +
          '    await this.#commitSettlement("requeued", [putDelayed, ...additional]);',
      },
    ],
  },
  {
    name: "effect-before-result",
    module: "work",
    description:
      "A task's effects are committed before its result, in a separate transaction, so a crash in between applies them twice.",
    source: "work/tasks/worker/attempt/attempt.ts; exactly-once effects",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: settler,
        text: "      return this.finish(task, record, options);",
        replacement:
          "      return task.delivery.write(options.effects.operations).then(() => this.finish(task, record));",
      },
    ],
  },
  {
    name: "drained-task-restarts",
    module: "work",
    description: "A task that a draining worker released is treated as never started, so its checkpoint is ignored.",
    source: "Found by the simulator, seeds 1 and 29 of --work",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: attemptCount,
        text: "this.#prior === null && !this.hasWritten && !hasStartDeadline",
        replacement: "!hasStartDeadline",
      },
    ],
  },
  {
    name: "task-without-compare",
    module: "work",
    description: "A task is submitted without checking for an existing task with the same ID, so it runs twice.",
    source: "work/tasks/tasks.ts; idempotency keys",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: "src/work/tasks/submitter.ts",
        text: "(typeContext, id, options.id !== undefined);",
        replacement: "(typeContext, id, false);",
      },
    ],
  },
  {
    name: "slots-not-counted",
    module: "work",
    description:
      "Admission ignores the slots that a key's tasks hold, so more of them run than its concurrency limit allows.",
    source: "work/tasks/limits/key-limiter.ts",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: "src/work/tasks/limits/key-limiter.ts",
        text: "concurrency - slots.count",
        replacement: "concurrency",
      },
    ],
  },
  {
    name: "served-key-stays-first",
    module: "work",
    description:
      "A key keeps its position in the round when its task is claimed, so new keys wait for its whole backlog.",
    source: "work/queue/claims/tickets.ts",
    engine: "any",
    profile: "fairness",
    patches: [
      {
        file: "src/work/queue/claims/tickets.ts",
        text: "round.delete(limitKey);",
        replacement: "if (remaining.size === 0) round.delete(limitKey);",
      },
    ],
  },
  {
    name: "recovered-task-waits-for-all-tickets",
    module: "work",
    description:
      "A scan takes the messages before the next ticket for served, so a crashed worker's task waits for the whole backlog.",
    source: "work/queue/claims/unticketed.ts",
    engine: "any",
    profile: "fairness",
    patches: [
      {
        file: "src/work/queue/claims/unticketed.ts",
        text: "return this.#source.wanted(messages).filter((each) => !this.#tickets.coversListed(each));",
        replacement: `const [next] = this.#tickets.next(1, 0);
    return this.#source.wanted(messages).filter((each) => !this.#tickets.coversListed(each) && each.order > (next?.order ?? ""));`,
      },
    ],
  },
  {
    name: "schedule-moved-before-it-fires",
    module: "work",
    description:
      "A schedule is advanced in a separate transaction before its task is submitted, so a crash in between skips that run.",
    source: "work/schedules/scheduler.ts; Kubernetes CronJob limitations",
    engine: "any",
    profile: "schedules",
    patches: [
      {
        file: schedules,
        text: "        const extraOps = { compare: [isUnchanged], success: [putSchedule] };",
        replacement:
          "        const request = { compare: [isUnchanged], success: [putSchedule], failure: [] };\n" +
          "        if (!(await commitShared(this.#store, { request }, ctx))) return 'lost';\n" +
          "        const extraOps = { success: [] };",
      },
    ],
  },
  {
    name: "debounce-keeps-first",
    module: "work",
    description:
      "Of the debounced submissions that wait for an earlier write, the first is stored, so a replaced input runs.",
    source: "work/storage/debounce.ts",
    engine: "any",
    profile: "task features",
    patches: [
      {
        file: "src/work/storage/debounce.ts",
        text: "ofKey.settled.at(-1) ?? first",
        replacement: "first",
      },
    ],
  },
  {
    name: "debounce-without-compare",
    module: "work",
    description: "A debounced submission does not compare the marker, so two clients each create a task.",
    source: "docs/internals/work.md, debounced submit",
    engine: "any",
    profile: "task features",
    patches: [
      {
        file: "src/work/storage/debounce.ts",
        text: "comparison(key, { modRevision: marker?.modRevision ?? 0 });",
        replacement: 'comparison(key, { modRevision: Number.MAX_SAFE_INTEGER }, "<");',
      },
    ],
  },
  {
    name: "unique-without-compare",
    module: "work",
    description: "A unique submission does not compare the marker, so two clients each create a task.",
    source: "docs/internals/work.md, unique keys",
    engine: "any",
    profile: "unique keys",
    patches: [
      {
        file: "src/work/tasks/submit/unique.ts",
        text: "write(order, [isMarkerUnchanged, ",
        replacement: "write(order, [",
      },
    ],
  },
  {
    name: "unique-forgets-run",
    module: "work",
    description: "A first run that snoozes leaves no attempt count, so a submission after its start is dropped.",
    source: "docs/internals/work.md, unique keys",
    engine: "any",
    profile: "unique keys",
    patches: [
      {
        file: "src/work/tasks/worker/attempt/task-message.ts",
        text: 'remembersRuns: job.unique?.until === "started"',
        replacement: "remembersRuns: false",
      },
    ],
  },
  {
    name: "unique-frees-successor",
    module: "work",
    description: "An ending deletes the marker although a later task has taken the key.",
    source: "docs/internals/work.md, unique keys",
    engine: "any",
    profile: "unique keys",
    patches: [
      {
        file: "src/work/tasks/format/unique-marker.ts",
        text: "[comparison(key, { value: encodeMarker(id, messageId, unique) })]",
        replacement: "[]",
      },
    ],
  },
  {
    name: "unique-ignores-former-holder",
    module: "work",
    description: "A task starts although the cancelled task that held its unique key has not ended.",
    source: "docs/internals/work.md, unique keys",
    engine: "any",
    profile: "unique keys",
    patches: [
      {
        file: "src/work/tasks/former-holders/waiting/unique-start.ts",
        text: "return formerHolder(task.id, needsRun, relation);",
        replacement: 'return "run";',
      },
    ],
  },
  {
    name: "purge-without-compare",
    module: "work",
    description:
      "A purge deletes a task without checking that it is unchanged, so it deletes one that has just started.",
    source: "docs/internals/work.md, purge",
    engine: "any",
    profile: "task features",
    patches: [
      {
        file: "src/work/storage/bulk.ts",
        text: '...batch.map(({ request }): RequestOp => ({ type: "txn", request })),',
        replacement:
          '...batch.map(({ request }): RequestOp => ({ type: "txn", request: request.success.some((op) => op.type === "put") ? request : { ...request, compare: [] } })),',
      },
    ],
  },
  {
    name: "trigger-ignores-schedule",
    module: "work",
    description:
      'A trigger does not compare its schedule, so two concurrent ones both submit a task despite `overlap: "skip"`.',
    source: "docs/internals/work.md, overlap",
    engine: "any",
    profile: "task features",
    patches: [
      {
        file: "src/work/schedules/schedules.ts",
        text: "        compare: [comparison(kv.key, { modRevision: kv.modRevision })],",
        replacement: "        compare: [],",
      },
    ],
  },
  {
    name: "batch-halving-forgotten",
    module: "work",
    description: "A released half of a batch joins a full batch again, so its poison item never runs alone.",
    source: "work/handlers/batches/batch-limit.ts",
    engine: "any",
    profile: "batches",
    patches: [
      {
        file: "src/work/handlers/batches/batch-limit.ts",
        text: "  return zeros === null ? NO_BATCH_LIMIT : 2 ** (zeros[0].length - 1);",
        replacement: "  return NO_BATCH_LIMIT;",
      },
    ],
  },
  {
    name: "outbox-dropped-by-recovery",
    module: "work",
    description: "Recovery deletes a committed transaction's outbox without applying it, so its tasks are lost.",
    source: "transactions/outboxes.ts; transactional outbox",
    engine: "any",
    profile: "task features",
    patches: [
      {
        file: "src/transactions/outboxes.ts",
        text: "    await apply(at.store, kv, outbox, ctx);",
        replacement: "    await apply(at.store, kv, { ...outbox, writes: [] }, ctx);",
      },
    ],
  },
  {
    name: "outage-gives-up-slot",
    module: "work",
    description: "A refused task is snoozed without its slot, so later tasks of its key pass it.",
    source: "docs/internals/outages.md",
    engine: "any",
    profile: "worker outages",
    patches: [
      {
        file: "src/work/handlers/outages/outage.ts",
        text: "{ delayMs: null, keepsSlot: true }",
        replacement: "{ delayMs: 500, keepsSlot: false }",
      },
    ],
  },
  {
    name: "outage-uses-attempt",
    module: "work",
    description: "A task that is given back in an outage uses an attempt.",
    source: "docs/internals/outages.md",
    engine: "any",
    profile: "worker outages",
    patches: [
      {
        file: "src/work/tasks/worker/attempt/claimed-task.ts",
        text: "isCounted: false, savesRecord: true",
        replacement: "isCounted: true, savesRecord: true",
      },
    ],
  },
  {
    name: "outage-refunds-twice",
    module: "work",
    description: "A refused start is refunded twice, so its window exceeds the rate limit.",
    source: "docs/internals/outages.md",
    engine: "any",
    profile: "worker outages",
    patches: [
      {
        file: "src/work/tasks/limits/rate-refunds.ts",
        text: "Math.min(inWindow.length,",
        replacement: "Math.min(2 * inWindow.length,",
      },
    ],
  },
];
