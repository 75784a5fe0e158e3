/** Runs the workload's handlers of single tasks and messages in batches, some of which throw. */
import { snooze } from "../../../client/context/snooze.ts";
import type { BatchOptions } from "../../../work/handlers/batches/options.ts";
import { NonRetryableError } from "../../../work/handlers/non-retryable.ts";
import type { ConsumerOptions } from "../../../work/queue/consumer.ts";
import type { Delivery } from "../../../work/queue/delivery/delivery.ts";
import type { Queue } from "../../../work/queue/queue.ts";
import type { TaskType } from "../../../work/tasks/task-type.ts";
import type { TaskInBatch } from "../../../work/tasks/worker/batch-task.ts";
import type { TaskWorker } from "../../../work/tasks/worker/task-worker.ts";
import type { ClientContext } from "../recipes/client-context.ts";

class Poison extends Error {}

/** The ID prefix of a task for which every batch handler throws. */
export const POISON_PREFIX = "lethal";
const SNOOZE_MS = 20;

interface PoisonItem {
  readonly id: string;
  readonly attempt: number;
}

/**
 * Returns a function that throws for a shared batch with a poison item. In most workers it then snoozes the halves, like a
 * service that throttles its client after an error.
 */
function poisonCheck(
  { shared, random }: ClientContext,
  report: (error: unknown) => void,
): (ids: readonly string[], poison: PoisonItem | undefined) => void {
  const snoozesHalves = random.bernoulli(0.7);
  const throttled = new Set<string>();
  return (ids, poison) => {
    if (ids.filter((id) => throttled.delete(id)).length > 0) snooze(SNOOZE_MS);
    if (poison === undefined) return;
    if (ids.length === 1) return shared.work.poisonItems.onAlone(poison.id);
    const violation = shared.work.poisonItems.onThrow(poison.id, poison.attempt, ids.length);
    if (violation !== null) report(violation);
    if (snoozesHalves) for (const id of ids) throttled.add(id);
    throw new Poison(poison.id);
  };
}

/** Decides whether the next worker or consumer has a batch handler. */
export function usesBatches({ shared, random }: ClientContext): boolean {
  return shared.plan.work?.batches === true && random.bernoulli(0.75);
}

function drawOptions({ random }: ClientContext): BatchOptions {
  return { size: 2 + random.below(5), maxWaitMs: random.below(140), concurrency: 1 + random.below(2) };
}

/** The simulation fails if a task uses an attempt because of another. The task checkers verify that each gets its own result. */
export function startBatchWorker<In, Out, State>(
  ctx: ClientContext,
  type: TaskType<In, Out>,
  run: (task: TaskInBatch<In, Out, State>) => Promise<Out>,
): TaskWorker {
  const { shared, random, incarnation } = ctx;
  const report = (error: unknown): void => shared.reportUnexpected(incarnation, `batches of ${type.name}`, error);
  const checkPoison = poisonCheck(ctx, report);
  const worker = type.workBatch<State>(async (tasks) => {
    const invalid = tasks.find(({ id }) => id.startsWith(POISON_PREFIX));
    checkPoison(
      tasks.map(({ id }) => id),
      invalid,
    );
    if (invalid !== undefined) throw invalid.attempt === 1 ? new Poison(invalid.id) : new NonRetryableError("poison");
    const results = await Promise.allSettled(
      tasks.map((task) => {
        const running = run(task);
        if (random.bernoulli(0.5)) running.then(task.complete, task.fail);
        return running;
      }),
    );
    const poison = tasks.find(() => !shared.faultsEnded && random.bernoulli(0.15));
    if (poison !== undefined) throw new Poison(poison.id);
    return results;
  }, drawOptions(ctx));
  worker.ended.catch(report);
  return worker.on("failed", ({ id, error }) => {
    if (error instanceof Poison && error.message !== id)
      report(new Error(`the task ${id} used an attempt because of the task ${error.message}`));
  });
}

/** @param process settles a message, or leaves it to its visibility timeout */
export async function processBatches<T extends { readonly number: number }>(
  ctx: ClientContext,
  queue: Queue<T>,
  options: Omit<ConsumerOptions, "prefetch">,
  process: (delivery: Delivery<T>) => Promise<void>,
): Promise<void> {
  const { shared, random, incarnation } = ctx;
  const report = (error: unknown): void => shared.reportUnexpected(incarnation, `batches of ${queue.name}`, error);
  const untilSettled = async (delivery: Delivery<T>): Promise<void> => {
    await process(delivery).catch(report);
    if (delivery.held) await new Promise((resolve) => delivery.signal.addEventListener("abort", resolve));
  };
  const checkPoison = poisonCheck(ctx, report);
  const handle = (batch: readonly Delivery<T>[]): unknown => {
    const invalid = batch.find(({ value }) => value.number % 8 === 0);
    checkPoison(
      batch.map(({ messageId }) => messageId),
      invalid && { id: invalid.messageId, attempt: invalid.attempt },
    );
    if (batch.length > 1 && random.bernoulli(0.15)) throw new Poison("a message used an attempt because of its batch");
    return batch.map(untilSettled);
  };
  const processor = queue.processBatch(handle, { ...options, ...drawOptions(ctx) });
  processor.on("failed", ({ error }) => error instanceof Poison && report(error)).ended.catch(report);
  await ctx.sleep(shared.plan.work?.consumerLifeMs ?? 0);
  await processor.drain();
}
