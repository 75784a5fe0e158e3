/** Runs the workload's handlers of single tasks and messages in batches, some of which throw. */
import type { BatchOptions } from "../../../client/work/batches/options.ts";
import type { ConsumerOptions } from "../../../client/work/queue/consumer.ts";
import type { Delivery } from "../../../client/work/queue/delivery.ts";
import type { Queue } from "../../../client/work/queue/queue.ts";
import type { TaskType } from "../../../client/work/tasks/task-type.ts";
import type { BatchTask } from "../../../client/work/tasks/worker/batch-task.ts";
import type { TaskWorker } from "../../../client/work/tasks/worker/task-worker.ts";
import type { ClientContext } from "../recipes/client-context.ts";

class Poison extends Error {}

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
  run: (task: BatchTask<In, State>) => Promise<Out>,
): TaskWorker {
  const { shared, random, incarnation } = ctx;
  const report = (error: unknown): void => shared.reportUnexpected(incarnation, `batches of ${type.name}`, error);
  const worker = type.workBatch<State>(async (tasks) => {
    const results = await Promise.allSettled(tasks.map(run));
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
export async function processBatches<T>(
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
  const handle = (batch: readonly Delivery<T>[]): unknown => {
    if (batch.length > 1 && random.bernoulli(0.3)) throw new Poison("a message used an attempt because of its batch");
    return batch.map(untilSettled);
  };
  const processor = queue.processBatch(handle, { ...options, ...drawOptions(ctx) });
  processor.on("failed", ({ error }) => error instanceof Poison && report(error)).ended.catch(report);
  await ctx.sleep(shared.plan.work?.consumerLifeMs ?? 0);
  await processor.drain();
}
