/**
 * Moves a delivered message back to its queue, to a delay queue or to the dead letters. The original is acknowledged
 * once the copy is confirmed, so a failure in between leaves both. Where the broker refuses a copy, the next best
 * destination is used.
 */
import type { Message, Options } from "amqplib";
import { hasCode } from "../../client/context/operation-context.ts";
import { Activity, outlasts } from "../../client/drivers/policy/failure-policy.ts";
import { nodeClock, sleep } from "../../shared/node/clock.ts";
import { fenced } from "../../work/checks/errors.ts";
import { single } from "./batch.ts";
import type { Progress } from "./copies.ts";
import { warnAbout } from "./errors.ts";
import type { Route } from "./layout.ts";
import type { QueueParts } from "./parts.ts";
import { attemptOf, delayHeaders, digest, messageIdOf, pendingReasonOf, wasInterrupted } from "./properties.ts";
import type { Subscription } from "./subscription.ts";

/** A message that is due within this time waits in the consumer. */
const HOLD_MS = 500;
/** Without delay queues, how long a consumer holds a message that is not due before it moves it to the back. */
const ROTATE_MS = 100;
/** How long a refusal of the delay queues or the dead-letter queue is assumed to last. */
const RECHECK_MS = 10_000;
const RETRY_MS = 1_000;
const MAX_COUNTED_REQUEUES = 10_000;

/** A message as the broker delivered it, with its queue and subscription. */
export interface Delivered {
  readonly context: QueueParts & { readonly mover: Mover };
  readonly subscription: Subscription;
  readonly raw: Message;
  readonly consumer: { readonly closing: boolean; readonly isProcessor: boolean };
  /** Returns the stored form of a dead letter's reason. */
  readonly sealReason: (reason: string) => string;
}

/** The error with which the broker refused a copy, or null if the message was moved. */
type Refusal = Error | null;

export class Mover {
  readonly #context: QueueParts;
  /** How often this client has requeued a message. Classic queues do not count that. */
  readonly #requeues = new Map<string, number>();
  #delaysRefusedAt = -Infinity;

  constructor(context: QueueParts) {
    this.#context = context;
  }

  /** Adds the delivery count that a classic queue omits. */
  restoreDeliveryCount(raw: Message): void {
    const count = raw.fields.redelivered && this.#requeues.size > 0 ? this.#requeues.get(digest(raw)) : undefined;
    if (count !== undefined) (raw.properties.headers ??= {})["x-delivery-count"] ??= count;
  }

  retry(delivered: Delivered, progress: Progress, delayMs: number): Promise<void> {
    const { raw, subscription } = delivered;
    return this.#outlasting(delivered, delivered.consumer.isProcessor, async () => {
      const refusal = await this.#delay(delivered, progress, delayMs);
      if (!hasCode(refusal, "QUEUE_FULL", "INVALID_ARGUMENT")) return refusal;
      // Requeueing a message repeatedly could reach a delivery limit, so let it wait for capacity in a delay queue.
      if (raw.fields.redelivered && (await this.#toDelayQueue(delivered, progress, 1))) return null;
      this.#countRequeue(raw);
      subscription.reject(raw, true);
      return null;
    });
  }

  /** Returns a message that no handler has received. It is republished, because requeueing would count as an attempt. */
  giveBack(delivered: Delivered, delayMs: number): Promise<void> {
    return this.retry(delivered, unchanged(delivered.raw), delayMs);
  }

  /** Like `giveBack`, but returns false if the broker refuses the copy. The message is then still held. */
  async tryGiveBack(delivered: Delivered): Promise<boolean> {
    return (await this.#delay(delivered, unchanged(delivered.raw), 0)) === null;
  }

  /** Keeps a message that arrived early from its handler. Returns false if it was moved, or true if it is still held. */
  async postpone(delivered: Delivered, delayMs: number, isWanted: () => boolean): Promise<boolean> {
    const dueAt = nodeClock.now() + delayMs;
    const remainingMs = (): number => Math.ceil(dueAt - nodeClock.now());
    const progress = unchanged(delivered.raw);
    while (remainingMs() > HOLD_MS && isWanted()) {
      if (await this.#toDelayQueue(delivered, progress, remainingMs())) return false;
      await sleep(ROTATE_MS);
      if ((await this.#toMain(delivered, progress, remainingMs())) === null) return false;
      await sleep(HOLD_MS);
    }
    if (remainingMs() > 0 && isWanted()) await sleep(remainingMs());
    return true;
  }

  /** @param hasCaller whether the application awaits the result, and so can handle a refusal */
  deadLetter(delivered: Delivered, attempts: number, reason: string, hasCaller: boolean): Promise<void> {
    const { layout, topology, copies, description } = this.#context;
    const { raw, subscription } = delivered;
    const store = (properties: Options.Publish): Promise<Refusal> => this.#copy(delivered, layout.toDead, properties);
    return this.#outlasting(delivered, !hasCaller, async () => {
      const properties = copies.of(raw, { attempts, reason, deadAt: Date.now() });
      let refusal = await this.#context.losses.addingDeadLetter(() => store(properties));
      if (hasCode(refusal, "INVALID_ARGUMENT")) refusal = await store(copies.bare(raw));
      if (refusal === null) return null;
      if (topology.keepsRejected && hasCode(refusal, "QUEUE_FULL", "INVALID_ARGUMENT")) {
        subscription.reject(raw, false);
        return null;
      }
      // Rejecting the original would delete it unless the queue has a dead-letter exchange, which AMQP does not reveal.
      if ((await this.#delay(delivered, { attempts, reason }, RECHECK_MS)) !== null) return refusal;
      warnAbout(
        this.#context.broker.progress.clock,
        description,
        "keeps its dead letters, without delivering them, until they can be moved",
        refusal,
      );
      return null;
    });
  }

  /** Repeats a move that a worker needs while the failure policy allows it. The message stays held meanwhile. */
  async #outlasting(delivered: Delivered, isLongRunning: boolean, move: () => Promise<Refusal>): Promise<void> {
    const { broker, description } = this.#context;
    using activity = new Activity(broker.progress, description, "longRunning");
    for (let refusal = await move(); refusal !== null; refusal = await move()) {
      // If the queue was deleted, its subscription is about to end.
      if (!hasCode(refusal, "NOT_FOUND") && !(isLongRunning && outlasts(refusal, true))) throw refusal;
      if (delivered.consumer.closing) {
        delivered.subscription.reject(delivered.raw, true);
        throw fenced(`the message ${messageIdOf(delivered.raw)}`);
      }
      activity.failed(refusal);
      await sleep(RETRY_MS);
    }
    activity.progressed();
  }

  async #delay(delivered: Delivered, progress: Progress, delayMs: number): Promise<Refusal> {
    if (delayMs > 0 && (await this.#toDelayQueue(delivered, progress, delayMs))) return null;
    return await this.#toMain(delivered, progress, delayMs);
  }

  /** With a delay, the consumer that receives the copy postpones it. */
  #toMain(delivered: Delivered, progress: Progress, delayMs: number): Promise<Refusal> {
    const { layout, copies } = this.#context;
    const properties = copies.of(delivered.raw, progress, delayHeaders(layout.toMain, delayMs));
    return this.#copy(delivered, layout.toMain, properties);
  }

  async #toDelayQueue(delivered: Delivered, progress: Progress, delayMs: number): Promise<boolean> {
    const { layout, copies, description } = this.#context;
    const route = layout.route("message.retry", delayMs);
    if (nodeClock.now() - this.#delaysRefusedAt < RECHECK_MS) return false;
    const refusal = await this.#copy(
      delivered,
      route,
      copies.of(delivered.raw, progress, delayHeaders(route, delayMs)),
    );
    if (refusal !== null && !hasCode(refusal, "QUEUE_FULL", "INVALID_ARGUMENT")) {
      this.#delaysRefusedAt = nodeClock.now();
      warnAbout(
        this.#context.broker.progress.clock,
        description,
        "cannot use delay queues, so retries circulate in it until they are due",
        refusal,
      );
    }
    return refusal === null;
  }

  /** @throws QuorateError `FENCED`, `OUTCOME_UNKNOWN` */
  async #copy({ subscription, raw }: Delivered, route: Route, properties: Options.Publish): Promise<Refusal> {
    const { broker, publisherOf, description } = this.#context;
    using ctx = broker.context(description);
    while (subscription.isOpen) {
      try {
        await publisherOf(route).publish(single(route, raw.content, properties), ctx);
        subscription.ack(raw);
        return null;
      } catch (error) {
        if (hasCode(error, "CLOSED")) break;
        if (hasCode(error, "UNAVAILABLE")) continue;
        if (!hasCode(error, "OUTCOME_UNKNOWN")) return error as Error;
        subscription.reject(raw, true);
        throw error;
      }
    }
    throw fenced(`the message ${messageIdOf(raw)}`);
  }

  #countRequeue(raw: Message): void {
    const id = digest(raw);
    const count = raw.fields.redelivered ? (this.#requeues.get(id) ?? 1) : 0;
    this.#requeues.delete(id);
    this.#requeues.set(id, count + 1);
    if (this.#requeues.size > MAX_COUNTED_REQUEUES) this.#requeues.delete(this.#requeues.keys().next().value as string);
  }
}

function unchanged(raw: Message): Progress {
  return { attempts: attemptOf(raw) - 1, interrupted: wasInterrupted(raw), reason: pendingReasonOf(raw) };
}
