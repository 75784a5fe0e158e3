/**
 * Applies the failure policy to one consumer, and reports it to the client's monitor as one activity. The consumer is
 * failing while any of its parts is, so that heartbeats do not hide a partition that cannot be read.
 */

import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { Activity, outlasts } from "../../client/drivers/policy/failure-policy.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { GroupContext } from "./context.ts";

/** A request without a response counts as failing after this long. Its own timeout can be as long as a session. */
const OVERDUE_MS = 5_000;

/** Identifies a part of a consumer that fails and recovers by itself. `start` lasts until the first fetch. */
export type Part = "start" | "heartbeat" | "commit" | "metadata" | "handlers" | object;

export class ConsumerProgress implements Disposable {
  readonly #group: GroupContext;
  readonly #activity: Activity;
  readonly #failing = new Set<Part>();
  #hasStarted = false;

  constructor(group: GroupContext) {
    this.#group = group;
    this.#activity = new Activity(group.cluster.progress, group.description, "longRunning");
  }

  /** A consumer that has read its topic also waits for that topic to be created again. */
  shouldRetry(error: unknown): boolean {
    return outlasts(error, this.#hasStarted) || (this.#hasStarted && hasCode(error, "NOT_FOUND"));
  }

  failed(part: Part, error: unknown, startedAt?: number): void {
    this.#failing.add(part);
    this.#activity.failed(error, startedAt);
  }

  succeeded(part: Part): void {
    if (part === "start") this.#hasStarted = true;
    this.#failing.delete(part);
    if (this.#failing.size === 0) this.#activity.progressed();
  }

  /** Carries the failures of an assignment that has ended over to the start of the next. */
  restart(): void {
    for (const part of this.#failing) {
      if (part === "start" || part === "handlers") continue;
      this.#failing.delete(part);
      this.#failing.add("start");
    }
  }

  /** Repeats an idempotent operation for as long as the policy allows. Only `start` is not marked as succeeded. */
  async retry<T>(part: Part, ctx: OperationContext, attempt: () => Promise<T>): Promise<T> {
    const { cluster, topic, replayTopic } = this.#group;
    for (const backoff = cluster.backoff(); ; await ctx.sleep(backoff.next())) {
      ctx.throwIfDone();
      const startedAt = nodeClock.now();
      const overdue = nodeClock.after(OVERDUE_MS, () => this.failed(part, noResponse(), startedAt));
      try {
        const result = await ctx.race(attempt());
        if (part !== "start") this.succeeded(part);
        return result;
      } catch (error) {
        if (ctx.isDone || !this.shouldRetry(error)) throw error;
        this.failed(part, error);
        for (const { name } of [topic, replayTopic]) cluster.forget(name);
      } finally {
        overdue.cancel();
      }
    }
  }

  [Symbol.dispose](): void {
    this.#activity.end();
  }
}

function noResponse(): Error {
  return unavailable(
    "Kafka has not responded: check the brokers, and whether a rebalance is waiting for another member",
  );
}
