/** Queues, tasks and schedules: who may say what of a message, what is written together, in which order. */
import type { Mutant } from "../mutant.ts";

const claim = "src/client/work/queue/claim.ts";
const messageGroup = "src/client/work/queue/message-group.ts";
const claimer = "src/client/work/queue/claimer.ts";
const sender = "src/client/work/queue/sender.ts";
const delivery = "src/client/work/queue/delivery.ts";
const dispatcher = "src/client/work/queue/dispatcher.ts";
const schedules = "src/client/work/schedules/schedules.ts";
const worker = "src/client/work/tasks/task-worker.ts";

export const work: readonly Mutant[] = [
  {
    name: "ack-without-fence",
    module: "work",
    description:
      "A consumer says what becomes of a message without a look whether it has it still: one whose time is over acknowledges what another works on.",
    source: "Amazon SQS, receipt handles; Kleppmann 2016, how to do distributed locking",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: claim,
        text: "    const request = { compare: [this.condition, ...compare], success, failure };",
        replacement: "    const request = { compare: [...compare], success, failure };",
      },
      {
        file: claim,
        text: "    if (!this.held) throw this.reason;\n    const { compare",
        replacement: "    const { compare",
      },
      {
        file: delivery,
        text: "    if (!this.held) throw this.#reason;\n    if (this.#settling)",
        replacement: "    if (this.#settling)",
      },
    ],
  },
  {
    name: "claim-without-compare",
    module: "work",
    description:
      "A message is claimed by whoever saw it free, without a look whether another was quicker: two have it.",
    source: "docs/internals/work.md; Redis lists with a separate mark of who works",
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
    description: "A message of a key that is to be tried again is left for later, and those behind it come first.",
    source: "Amazon SQS, FIFO queues: a message group stands still until its first message is gone",
    engine: "any",
    profile: "lines",
    patches: [
      {
        file: messageGroup,
        text: '      if (ended === "gone") return true;',
        replacement: "      if (ended !== null) return true;",
      },
    ],
  },
  {
    name: "order-by-clocks",
    module: "work",
    description:
      "The place of a message in its line is by its sender's clock alone: one that was sent later comes first when clocks differ.",
    source: "Lamport 1978, time, clocks, and the ordering of events",
    engine: "any",
    profile: "lines",
    patches: [
      {
        file: sender,
        // biome-ignore lint/suspicious/noTemplateCurlyInString: it is what stands in the file
        text: "    compare: [isAbsent(`${line}${place}`, end)],",
        replacement: "    compare: [],",
      },
    ],
  },
  {
    name: "line-left-with-messages",
    module: "work",
    description:
      "Who is done with a line takes its mark away without a look whether something came meanwhile: nobody looks there again.",
    source: "docs/internals/work.md; lost wake-ups",
    engine: "any",
    profile: "lines",
    patches: [
      { file: messageGroup, text: "      compare: [isAbsent(key, rangeEnd)],", replacement: "      compare: []," },
    ],
  },
  {
    name: "id-not-compared",
    module: "work",
    description:
      "Whether an id was used is not looked at in the transaction that sends: what is sent twice is there twice.",
    source: "Amazon SQS, deduplication ids",
    engine: "any",
    profile: "queues",
    patches: [{ file: sender, text: "        ...(idKey === null ? [] : [isAbsent(idKey)]),\n", replacement: "" }],
  },
  {
    name: "attempts-not-counted",
    module: "work",
    description: "That a message was begun again is not counted: one that kills its consumers comes for ever.",
    source: "Amazon SQS, maxReceiveCount; poison messages",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: dispatcher,
        text: "      if (needsIsolation || hasExplicitCount) await writeAttempts(attempt);",
        replacement: "      if (needsIsolation || hasExplicitCount) await writeAttempts(priorAttempts);",
      },
    ],
  },
  {
    name: "claim-outlives-its-session",
    module: "work",
    description: "A consumer is not told that its session has ended: it works on while others have its messages.",
    source: "client/work/queue/claim.ts; Kleppmann 2016",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: claim,
        text: "    this.#forget = combiner.session.onEnd((reason) => this.end(() => reason));",
        replacement: "    this.#forget = () => undefined;",
      },
    ],
  },
  {
    name: "retried-in-two-steps",
    module: "work",
    description:
      "A message that is tried again later is taken away, and put among the delayed ones in a second transaction: who dies in between loses it.",
    source: "docs/internals/work.md; RPOPLPUSH against RPOP and LPUSH",
    engine: "any",
    profile: "queues",
    patches: [
      {
        file: delivery,
        text: '    await this.#end("back", [deleteOp(found.key), later, ...beside(place)]);',
        replacement:
          '    await this.#parts.claim.write({ request: { compare: [], success: [deleteOp(found.key)], failure: [] } });\n    await this.#end("back", [later, ...beside(place)]);',
      },
    ],
  },
  {
    name: "effect-before-result",
    module: "work",
    description:
      "Effects are written before the result, in a transaction of their own: an attempt that dies in between leaves them to be made again.",
    source: "client/work/tasks/attempt.ts; exactly-once effects",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: worker,
        text: "      return this.#end(task, record, { effects, isClean });",
        replacement: "      return task.delivery.write(effects).then(() => this.#end(task, record));",
      },
    ],
  },
  {
    name: "drained-begins-anew",
    module: "work",
    description:
      "A task whose worker gave up draining is taken for one that nobody has begun: its checkpoint is not looked at.",
    source: "simulator, seeds 1 and 29 of --work",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: worker,
        text: "delivery.attempt === 1 && attempt?.keeps === true && maxAttempts > 1",
        replacement: "delivery.attempt < 1",
      },
    ],
  },
  {
    name: "task-without-compare",
    module: "work",
    description: "A task is submitted without a look whether there is one with its id: it is done twice.",
    source: "client/work/tasks/tasks.ts; idempotency keys",
    engine: "any",
    profile: "tasks",
    patches: [
      {
        file: "src/client/work/tasks/tasks.ts",
        text: "      compare: [isAbsent(record), ...(beside.compare ?? [])],",
        replacement: "      compare: [...(beside.compare ?? [])],",
      },
    ],
  },
  {
    name: "schedule-moved-before-it-fires",
    module: "work",
    description:
      "A schedule is moved on before its task is submitted, in a transaction of its own: who dies in between has fired nothing.",
    source: "client/work/schedules/schedules.ts; Kubernetes CronJob limitations",
    engine: "any",
    profile: "schedules",
    patches: [
      {
        file: schedules,
        text: "        const beside = { compare: [asSeen], success: [moved] };",
        replacement:
          "        if (!(await store.txn({ compare: [asSeen], success: [moved], failure: [] })).succeeded) return;\n        const beside = { success: [] };",
      },
    ],
  },
];
