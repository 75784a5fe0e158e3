/** Workload operations for queue producers and consumers. Consumers may be slow, fail, or abandon a message. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { json } from "../../../client/kv/codec.ts";
import { putOp } from "../../../client/kv/requests.ts";
import type { RequestOp } from "../../../shared/wire/kv.ts";
import type { Consumer } from "../../../work/queue/consumer.ts";
import type { Delivery } from "../../../work/queue/delivery/delivery.ts";
import type { Queue } from "../../../work/queue/queue.ts";
import type { WorkPlan } from "../plan/work-plan.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { processBatches, usesBatches } from "./batch-operations.ts";
import { type DeliveryRecord, DONE_PREFIX, GUARDED_PREFIX, REJECTED_PREFIX } from "./history.ts";
import type { Message } from "./recorder.ts";

/** During the fault phase, producers pause while the estimated backlog exceeds this. */
const MAX_BACKLOG = 6;
/** Afterwards they send nothing above this, because one message group must be emptied within the liveness bound. */
const MAX_FINAL_BACKLOG = 40;
const MAX_DELAY_MS = 400;
const POLL_MS = 300;
const RETRY_DELAY_MS = 60;
/** Error codes that mean that the claim was lost or that the outcome of a write is unknown. */
const LOST = ["FENCED", "SESSION_LOST", "OUTCOME_UNKNOWN"] as const;

/** Returns the run's work plan. Throws if the run has none. */
export function workPlanOf({ shared }: ClientContext): WorkPlan {
  const { work } = shared.plan;
  if (work === null) throw new Error("the plan includes queue or task operations but has no work settings");
  return work;
}

export const useQueue: Operation = (ctx) => sendSome(ctx, "mail", () => null);

export const useMessageGroups: Operation = (ctx) =>
  sendSome(ctx, "lines", () => `k${ctx.random.below(workPlanOf(ctx).keys)}`);

function queueOf(ctx: ClientContext, name: string): Queue<Message> {
  const { lanes, attempts, maxLength } = workPlanOf(ctx);
  const limit = maxLength === null ? {} : { maxLength };
  return ctx.cached(`queue ${name}`, () =>
    ctx.quorate.queue(name, { codec: json<Message>(), partitions: lanes, attempts, ...limit }),
  );
}

async function sendSome(ctx: ClientContext, name: string, keyOf: () => string | null): Promise<void> {
  const { random, shared } = ctx;
  while (shared.work.backlog(name) > MAX_BACKLOG && !shared.faultsEnded) await ctx.sleep(RETRY_DELAY_MS);
  if (shared.work.backlog(name) > MAX_FINAL_BACKLOG) return await ctx.sleep(RETRY_DELAY_MS);
  if (!shared.faultsEnded && random.bernoulli(0.1)) await replaySome(ctx, name);
  await Promise.all(Array.from({ length: 1 + random.below(4) }, () => sendOne(ctx, name, keyOf())));
  // A steady flow of single messages finds the consumers idle.
  for (let left = name !== "lines" && random.bernoulli(0.15) ? 20 : 0; left > 0; left--) {
    if (shared.faultsEnded || shared.work.backlog(name) > MAX_BACKLOG) return;
    await ctx.sleep(60);
    await sendOne(ctx, name, keyOf());
  }
}

/** Sends one message. If it has a deduplication ID, retries while the outcome is unknown. */
async function sendOne(ctx: ClientContext, name: string, key: string | null): Promise<void> {
  const { random, shared, incarnation } = ctx;
  const { sharedIds, ballast } = workPlanOf(ctx);
  const queue = queueOf(ctx, name);
  const id = random.bernoulli(sharedIds) ? `i${Math.floor(shared.nextNumber(`id of ${name}`) / 2)}` : null;
  const delayMs = random.bernoulli(0.15) ? random.between(1, MAX_DELAY_MS) : 0;
  const priority = key === null && random.bernoulli(0.3) ? { priority: random.below(10) } : {};
  for (;;) {
    const send = shared.work.send(incarnation, name, { key, id, isDelayed: delayMs > 0 });
    const options = { ...priority, ...(key === null ? {} : { key }), ...(id === null ? {} : { id }), delayMs };
    const message = { number: send.number, ballast: "x".repeat(ballast) };
    try {
      shared.work.sent(send, await queue.send(message, { ...options, ...ctx.callOptions() }));
      return;
    } catch (error) {
      const outcome = outcomeOfError(error);
      shared.work.finished(send, outcome);
      if (id === null || outcome !== "unknown") throw error;
      await ctx.sleep(RETRY_DELAY_MS);
    }
  }
}

async function replaySome(ctx: ClientContext, name: string): Promise<void> {
  const { deadLetters } = queueOf(ctx, name);
  if (ctx.random.bernoulli(0.3)) {
    await deadLetters.replayAll(ctx.callOptionsWithTimeout());
    return;
  }
  try {
    for await (const { messageId } of deadLetters.list(ctx.callOptionsWithTimeout())) {
      if (ctx.random.bernoulli(0.5)) await deadLetters.replay(messageId);
    }
  } catch (error) {
    // As with any paginated read, the revision being listed may be compacted.
    if (!hasCode(error, "COMPACTED")) throw error;
  }
}

/** Returns a job that receives messages forever, periodically replacing its consumer. */
export function consume(name: string): BackgroundJob {
  return async (ctx) => {
    const { visibilityMs, prefetch, consumerLifeMs } = workPlanOf(ctx);
    const { clock } = ctx.incarnation;
    const held = visibilityMs === null ? {} : { visibilityMs };
    for (;;) {
      if (usesBatches(ctx)) {
        await processBatches(ctx, queueOf(ctx, name), { pollMs: POLL_MS, ...held }, (each) =>
          processMessage(ctx, name, each),
        );
        continue;
      }
      const consumer = queueOf(ctx, name).consumer({ prefetch, pollMs: POLL_MS, ...held });
      // The listener keeps the expected dead letters out of the output.
      consumer.failures.on("failed", () => undefined);
      const until = clock.now() + ctx.random.between(POLL_MS, consumerLifeMs);
      while (clock.now() < until) {
        for (const delivery of await receive(ctx, consumer)) {
          processMessage(ctx, name, delivery).catch((error: unknown) =>
            ctx.shared.reportUnexpected(ctx.incarnation, name, error),
          );
        }
      }
      await consumer.close();
    }
  };
}

async function receive(ctx: ClientContext, consumer: Consumer<Message>): Promise<readonly Delivery<Message>[]> {
  try {
    return await consumer.receive({ max: 1 + ctx.random.below(3), timeoutMs: 300 });
  } catch (error) {
    if (hasCode(error, "TIMEOUT")) return [];
    throw error;
  }
}

/** Processes a message for a while, then acknowledges, rejects, retries or abandons it. */
async function processMessage(ctx: ClientContext, queue: string, delivery: Delivery<Message>): Promise<void> {
  const { shared, incarnation, random } = ctx;
  const { failing, retryMs, visibilityMs } = workPlanOf(ctx);
  const { holding, record } = shared.work.delivered(incarnation, queue, delivery);
  try {
    for (let steps = random.below(3); steps > 0; steps--) {
      await ctx.sleep(shared.plan.holdMs);
      if (random.bernoulli(0.3))
        await delivery.write([markerPut(`${GUARDED_PREFIX}${queue}/${delivery.messageId}`, record)]);
      if (random.bernoulli(0.2)) delivery.extend();
    }
  } catch (error) {
    if (!hasCode(error, ...LOST)) throw error;
    // In half of the cases, the consumer ignores the error and tries to settle the message anyway.
    if (random.bernoulli(0.5)) return;
  }
  const fails = !shared.faultsEnded && random.bernoulli(failing);
  // Abandon the message. It is redelivered after the visibility timeout.
  if (fails && visibilityMs !== null && random.bernoulli(0.3)) return;
  const action = !fails ? "ack" : random.bernoulli(0.3) ? "reject" : "retry";
  shared.work.settling(incarnation, holding, record, action);
  try {
    if (action === "ack") await delivery.ack([markerPut(`${DONE_PREFIX}${queue}/${record.index}`, record)]);
    else if (action === "retry")
      await delivery.retry({ delayMs: random.bernoulli(0.5) ? 0 : random.between(0, retryMs) });
    else await delivery.reject("not wanted", [markerPut(`${REJECTED_PREFIX}${queue}/${record.index}`, record)]);
    shared.work.settled(record, "acknowledged");
  } catch (error) {
    if (!hasCode(error, ...LOST)) throw error;
    shared.work.settled(record, outcomeOfError(error));
  }
}

function markerPut(key: string, { index }: DeliveryRecord): RequestOp {
  return putOp(key, `${index}`);
}
