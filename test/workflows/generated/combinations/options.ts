/** The dimensions that are options of a client, a type, a worker or a submission. */

import type {
  BatchOptions,
  QuorateOptions,
  SubmitOptions,
  TaskReference,
  TaskWorkerOptions,
  ValidatedTaskOptions,
} from "../../../../src/index.ts";
import type { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { DEFAULT_STEPS } from "../../../../src/work/tasks/store/options/step-defaults.ts";
import type { MemoryLibrary } from "../library.ts";
import { drawnFrom, MANY, type Plan, randomFor } from "./plan.ts";

export interface Settings {
  readonly client: QuorateOptions;
  readonly type: Partial<ValidatedTaskOptions>;
  readonly worker: TaskWorkerOptions;
  readonly batch: BatchOptions;
}

export const KEYS = ["a", "b", "c"] as const;
export const SHORT_KEEP_MS = 20_000;
const DAY_MS = 86_400_000;
const SHUTDOWNS = ["requeue", "finish"] as const;
const ANY_VALUE = {
  "~standard": { version: 1, vendor: "generated", validate: (value: unknown) => ({ value }) },
} as const;

export const OPTIONS: Record<string, (random: SeededRandom, library: MemoryLibrary, plan: Plan) => Partial<Settings>> =
  {
    "QuorateOptions.sessionTtlMs": () => ({ client: { sessionTtlMs: 4_000 } }),
    "QuorateOptions.outageTimeoutMs": () => ({ client: { outageTimeoutMs: 1_000 } }),
    "QuorateOptions.hooks": (random) => ({
      client: { hooks: { run: (_, next) => next(), step: (_, next) => next(), cacheRuns: random.bernoulli(0.5) } },
    }),
    "TaskStepDefaults.attempts": (random) => ({
      type: { steps: { attempts: pick(random, [1, 3, "inherit"] as const) } },
    }),
    "TaskStepDefaults.retry": (random) => {
      const delayMs = pick(random, [0, 20, 1_500]);
      return { type: { steps: { retry: () => delayMs } } };
    },
    "TaskStepDefaults.retryIf": () => ({ type: { steps: { retryIf: (error) => !(error instanceof RangeError) } } }),
    "TaskStepDefaults.timeoutMs": () => ({ type: { steps: { timeoutMs: 2_000 } } }),
    "TaskStepDefaults.recordStart": (random) => ({ type: { steps: { recordStart: random.bernoulli(0.7) } } }),
    "TaskStepDefaults.localBackoffMs": (random) => ({
      type: { steps: { localBackoffMs: pick(random, [0, 2_000, 60_000]) } },
    }),
    "TaskStepDefaults.retryWithinLimits": (random) => ({
      type: { steps: { retryWithinLimits: random.bernoulli(0.7) } },
    }),
    "ValidatedTaskOptions.schema": () => ({ type: { schema: ANY_VALUE } }),
    "TaskOptions.messages": () => ({ type: { messages: { note: ANY_VALUE, "note?": ANY_VALUE } } }),
    "TaskOptions.attempts": (random) => ({ type: { attempts: pick(random, [1, 2, 3]) } }),
    "TaskOptions.retry": (random) => {
      const delayMs = pick(random, [0, 20, 3_000]);
      return { type: { retry: () => delayMs } };
    },
    "TaskOptions.onShutdown": (random) => ({ type: { onShutdown: pick(random, SHUTDOWNS) } }),
    "TaskOptions.runMs": (random) => ({ type: { runMs: pick(random, [1_000, 5_000]) } }),
    "TaskOptions.deadlineMs": (random) => ({ type: { deadlineMs: pick(random, [8_000, 60_000, DAY_MS]) } }),
    "TaskOptions.errors": () => ({ type: { errors: [RangeError] } }),
    "TaskOptions.startMs": (random) => ({ type: { startMs: pick(random, [1_000, 5_000]) } }),
    "TaskOptions.heartbeatMs": (random) => ({ type: { heartbeatMs: pick(random, [1_000, 5_000]) } }),
    "TaskOptions.keepMs": () => ({ type: { keepMs: SHORT_KEEP_MS } }),
    "TaskOptions.maxLength": (random, _, plan) => ({ type: { maxLength: lengthFor(plan, random) } }),
    "TaskOptions.codec": (_, { structured }) => ({ type: { codec: structured() } }),
    "KeyLimits.concurrency": (random) => ({ type: { perKey: { concurrency: pick(random, [1, 2, 8]) } } }),
    "KeyLimits.rate": (random) => ({ type: { perKey: { rate: { limit: pick(random, [3, 10]), windowMs: 1_000 } } } }),
    "KeyLimits.holdWhileWaiting": () => ({ type: { perKey: { holdWhileWaiting: true, concurrency: 4 } } }),
    "KeyLimits.fair": () => ({ type: { perKey: { fair: true } } }),
    "KeyLimits.maxLength": (random, _, plan) => ({ type: { perKey: { maxLength: lengthFor(plan, random) / 2 } } }),
    "TypeLimits.concurrency": (random) => ({ type: { perType: { concurrency: pick(random, [1, 3, 10]) } } }),
    "TypeLimits.rate": (random) => ({ type: { perType: { rate: { limit: pick(random, [8, 30]), windowMs: 1_000 } } } }),
    "KeepMsByState.done": () => ({ type: { keepMsByState: { done: SHORT_KEEP_MS } } }),
    "KeepMsByState.failed": (random) => ({
      type: { keepMsByState: { failed: pick(random, [SHORT_KEEP_MS, DAY_MS, DAY_MS]) } },
    }),
    "KeepMsByState.cancelled": () => ({ type: { keepMsByState: { cancelled: SHORT_KEEP_MS } } }),
    "KeepLatest.done": (random) => ({ type: { keepLatest: { done: random.below(3) } } }),
    "KeepLatest.failed": (random) => ({ type: { keepLatest: { failed: random.below(5) } } }),
    "KeepLatest.cancelled": (random) => ({ type: { keepLatest: { cancelled: random.below(3) } } }),
    "TaskWorkerOptions.concurrency": (random) => ({ worker: { concurrency: pick(random, [2, 10, MANY]) } }),
    // Each process has its own copy, for all its workers.
    "TaskWorkerOptions.sharedLimit": (random, { core }) => ({
      worker: { sharedLimit: new core.SharedLimit({ concurrency: pick(random, [1, 3, 10]) }) },
    }),
    "TaskWorkerOptions.replace": () => ({ worker: { replace: true } }),
    "TaskWorkerOptions.sharedStarts": () => ({ worker: { sharedStarts: true } }),
    "TaskWorkerOptions.eagerStart": () => ({ worker: { eagerStart: true } }),
    "TaskWorkerOptions.onShutdown": (random) => ({ worker: { onShutdown: pick(random, SHUTDOWNS) } }),
    "BatchOptions.size": (random) => ({ batch: { size: pick(random, [2, MANY]) } }),
    "BatchOptions.maxWaitMs": (random) => ({ batch: { maxWaitMs: pick(random, [0, 1_500]) } }),
    "BatchOptions.concurrency": () => ({ batch: { concurrency: 3 } }),
    "BatchOptions.sharedStarts": () => ({ batch: { sharedStarts: true } }),
    "BatchOptions.replace": () => ({ batch: { replace: true } }),
    "BatchOptions.onShutdown": (random) => ({ batch: { onShutdown: pick(random, SHUTDOWNS) } }),
  };

/** Each applies to some of a run's submissions, and to children if they accept it. */
export const SUBMIT_OPTIONS: Record<
  string,
  (random: SeededRandom, number: number, earlier: readonly TaskReference[]) => SubmitOptions
> = {
  "SubmitOptions.id": (_, number) => ({ id: `task-${number}` }),
  "SubmitOptions.attempts": (random) => ({ attempts: pick(random, [1, 2, 4]) }),
  "SubmitOptions.priority": (random) => ({ priority: random.below(10) }),
  "SubmitOptions.delayMs": (random) => ({ delayMs: pick(random, [50, 2_000]) }),
  "SubmitOptions.queueMs": (random) => ({ queueMs: pick(random, [2_000, 60_000]) }),
  "SubmitOptions.affinity": (random) => ({ affinity: pick(random, KEYS) }),
  "SubmitOptions.key": (random) => ({ key: pick(random, KEYS) }),
  "SubmitOptions.after": (_random, _number, earlier) => ({ after: earlier.slice(-1) }),
  "SubmitOptions.join": (_random, _number, earlier) => ({ after: earlier.slice(-2), join: "settled" }),
  "SubmitOptions.debounce": (_, number) => ({ debounce: { key: `d${number >> 1}`, windowMs: 300 } }),
  "SubmitOptions.unique": (_, number) => ({
    unique: { key: `u${number >> 1}`, until: number % 4 < 2 ? "finished" : "started" },
  }),
};

function lengthFor({ dimensions }: Plan, random: SeededRandom): number {
  return dimensions.includes("many tasks") ? 2 * MANY : pick(random, [10, 40]);
}

export function settingsOf(plan: Plan, library: MemoryLibrary): Settings {
  const settings = { client: { ...library.clientOptions }, type: {}, worker: {}, batch: {} };
  for (const [name, draw] of drawnFrom(plan, OPTIONS)) merge(settings, draw(randomFor(plan.seed, name), library, plan));
  return settings;
}

/** Returns the options that the steps of every type have. */
export function stepDefaultsOf({ type }: Settings): NonNullable<Settings["type"]["steps"]> {
  return { ...DEFAULT_STEPS, ...type.steps };
}

function merge(target: object, source: object): void {
  for (const [name, value] of Object.entries(source)) {
    if (typeof Reflect.get(target, name) === "object") merge(Reflect.get(target, name), value);
    else Reflect.set(target, name, value);
  }
}
