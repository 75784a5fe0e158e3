/** Workload operations that debounce, purge, schedule and transactionally submit tasks. `--work` and `--steps` share them. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { Kv } from "../../../client/kv/kv.ts";
import { storeParticipant } from "../../../transactions/store/store-participant.ts";
import type { TaskLabels } from "../../../work/tasks/format/task/labels.ts";
import type { TaskType } from "../../../work/tasks/tasks.ts";
import { pick } from "../plan/pick.ts";
import type { BackgroundJob, ClientContext } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { OTHER_STORE } from "../transactions/history.ts";
import { PrefixedStore } from "../transactions/prefixed-store.ts";
import {
  COMMITTED_PREFIX,
  DEBOUNCE_MS,
  type DebouncedSubmission,
  NO_OVERLAP,
  type Purge,
  type Submission,
  type TransactionalSubmission,
} from "./history.ts";

const EVERY_MS = 1_000;
const MAX_DELAY_MS = 300;
const MAX_SECOND_STORE_DELAY_MS = 30;
const TRANSACTION_TIMEOUT_MS = 3_000;

/** The task type that the operations use. */
export interface Subject<In, Out> {
  readonly type: TaskType<In, Out>;
  /** A dependency for some of the tasks. */
  readonly earlier?: Submission | undefined;
  /** Returns an input. The handler must record `debounced` as `TaskRun.debounced`. */
  input(this: void, debounced: number | null): In;
}

/** Runs one of the operations. It does not wait for the tasks, which must finish by the end of the run. */
export function useFeature<In, Out>(ctx: ClientContext, subject: Subject<In, Out>): Promise<void> {
  return pick(ctx.random, [submitBurst, submitAndPurge, submitInTransaction, scheduleWithoutOverlap])(ctx, subject);
}

async function submitBurst<In, Out>(ctx: ClientContext, { type, input }: Subject<In, Out>): Promise<void> {
  const { random, shared, incarnation } = ctx;
  const { work } = shared;
  const debounce = { key: `d${Math.floor(shared.nextNumber("burst") / 2)}`, windowMs: DEBOUNCE_MS };
  // In a short burst, submissions wait for an earlier write. In a long one, some arrive when the task is due.
  const burstMs = pick(random, [2, 2 * DEBOUNCE_MS]);
  const submit = async (): Promise<void> => {
    await ctx.sleep(burstMs);
    const call: DebouncedSubmission = {
      type: type.name,
      id: null,
      program: incarnation.name,
      invoked: work.timestamp(),
      returned: null,
      outcome: "in flight",
    };
    const number = work.debounced.push(call) - 1;
    try {
      const options = { debounce, labels: labelsOf(number), ...drawOptions(ctx), ...ctx.callOptions() };
      call.id = (await type.submit(input(number), options)).id;
      work.finished(call, "acknowledged");
    } catch (error) {
      work.finished(call, outcomeOfError(error));
      throw error;
    }
  };
  await Promise.all(Array.from({ length: 3 + random.below(2) }, submit));
}

/** The submission is not repeated after an error, because a late request could create the task again after its purge. */
async function submitAndPurge<In, Out>(ctx: ClientContext, subject: Subject<In, Out>): Promise<void> {
  const { random, shared } = ctx;
  const number = shared.nextNumber("purged task");
  const id = `p${number}-`;
  const labels = number % 2 === 0 ? { customer: `p${number}` } : undefined;
  await subject.type.submit(subject.input(null), {
    id,
    labels: labels ?? {},
    ...drawWaits(ctx, subject),
    ...ctx.callOptions(),
  });
  if (random.bernoulli(0.6)) await ctx.sleep(MAX_DELAY_MS);
  const prefix = random.bernoulli(0.3) ? "p" : id;
  await purge(ctx, subject.type, prefix, random.bernoulli(0.5), prefix === id ? labels : undefined);
}

/** Returns no, one or two labels, of which consecutive numbers share some. */
function labelsOf(number: number): TaskLabels {
  return { ...(number % 4 > 0 && { customer: `c${number >> 1}` }), ...(number % 4 > 1 && { tenant: "é/" }) };
}

/** @param labels all tasks with this prefix have them, and so do their children */
export async function purge<In, Out>(
  ctx: ClientContext,
  type: TaskType<In, Out>,
  prefix: string,
  includesFinished: boolean,
  labels?: TaskLabels,
): Promise<void> {
  const { work } = ctx.shared;
  const call: Purge = { type: type.name, prefix, includesFinished, invoked: work.timestamp(), result: null };
  work.purges.push(call);
  const state = ["blocked", "waiting", ...(includesFinished ? (["done", "failed"] as const) : [])] as const;
  const filter = { ...(prefix !== "" && { prefix }), ...(labels && { labels }) };
  const count = await type.purge({ state, ...filter, ...ctx.callOptions() });
  call.result = { count, returned: work.timestamp() };
}

/** With its marker in the second store, the transaction has two participants and submits through an outbox. */
async function submitInTransaction<In, Out>(ctx: ClientContext, subject: Subject<In, Out>): Promise<void> {
  const { random, shared, quorate } = ctx;
  const { type, input } = subject;
  const number = shared.nextNumber("transactional task");
  const id = `x${number}`;
  const call: TransactionalSubmission = { type: type.name, id, outcome: "in flight" };
  shared.work.transactional.push(call);
  try {
    await quorate.transaction(
      async (tx) => {
        await tx.on(type).submit(input(null), { id, labels: labelsOf(number), ...drawWaits(ctx, subject) });
        await tx.on(random.bernoulli(0.6) ? secondStoreOf(ctx) : quorate.kv).put(COMMITTED_PREFIX + id, "");
        if (random.bernoulli(0.2)) throw new Error("injected failure");
      },
      { timeoutMs: TRANSACTION_TIMEOUT_MS, ...ctx.callOptions() },
    );
    call.outcome = "acknowledged";
  } catch (error) {
    call.outcome = hasCode(error, "TRANSACTION_ABORTED") ? "refused" : "unknown";
    throw error;
  }
}

async function scheduleWithoutOverlap<In, Out>(ctx: ClientContext, { type, input }: Subject<In, Out>): Promise<void> {
  const { schedules } = ctx.quorate;
  const trigger = (): Promise<unknown> => schedules.trigger(NO_OVERLAP, ctx.callOptions());
  if (ctx.random.bernoulli(0.7) && !(await Promise.all([trigger(), trigger()])).includes(null)) return;
  const options = { everyMs: EVERY_MS, task: type.name, input: input(null), missed: "all", overlap: "skip" } as const;
  await schedules.put(NO_OVERLAP, options, ctx.callOptions());
}

/** Registers the second store, so that this client completes the transactions of crashed ones. */
export const recoverSubmissions: BackgroundJob = async (ctx) => void secondStoreOf(ctx);

function secondStoreOf(ctx: ClientContext): ClientContext["quorate"]["kv"] {
  return ctx.cached("second store", () => {
    const kv = Kv.on(new PrefixedStore(ctx.quorate.store, () => ctx.sleep(MAX_SECOND_STORE_DELAY_MS)));
    ctx.quorate.transactions.use(storeParticipant(OTHER_STORE, kv));
    return kv;
  });
}

function drawOptions({ random }: ClientContext): { readonly key?: string; readonly priority?: number } {
  return {
    ...(random.bernoulli(0.3) ? { key: "k" } : {}),
    ...(random.bernoulli(0.3) ? { priority: random.below(10) } : {}),
  };
}

/** Also draws a delay and a dependency. */
function drawWaits(ctx: ClientContext, { earlier }: { readonly earlier?: Submission | undefined }): object {
  const { random } = ctx;
  return {
    ...drawOptions(ctx),
    ...(random.bernoulli(0.3) ? { delayMs: random.between(1, MAX_DELAY_MS) } : {}),
    ...(earlier !== undefined && random.bernoulli(0.2) ? { after: [earlier], join: "settled" } : {}),
  };
}
