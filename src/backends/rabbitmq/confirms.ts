/** Publishes messages on a channel in confirm mode, and tracks the outcome of each. */
import type { ConfirmChannel, Message } from "amqplib";
import type { FailedSends } from "../../brokers/failed-sends.ts";
import { InFlightMap } from "../../brokers/in-flight-map.ts";
import { storeErrors } from "../../client/connection/errors.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { Activity } from "../../client/drivers/policy/failure-policy.ts";
import type { QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { Batch } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { type Connection, closeChannel } from "./connection.ts";
import { ACCESS_REFUSED, NOT_FOUND, replyCode, requestError } from "./errors.ts";

const STALL_CHECK_MS = 2_000;

/** The indexes of the messages that the broker did not store. */
export interface Outcome {
  readonly rejected: number[];
  readonly unroutable: number[];
  readonly isExchangeMissing?: boolean;
}

interface Pending extends Outcome {
  readonly batch: Batch;
  /** The state of each message, by position in `batch.indexes`. */
  readonly states: ("sent" | "returned" | "confirmed")[];
  unconfirmed: number;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: QuorateError) => void;
}

export class Confirms {
  readonly connection: Connection;
  readonly #channel: ConfirmChannel;
  readonly #description: string;
  readonly #pending = new InFlightMap<Pending, true>();
  readonly #watchdog: NodeJS.Timeout;
  readonly #stallCheck: NodeJS.Timeout;
  readonly #activity: Activity;
  readonly #failedSends: FailedSends;
  /** Whether a message was confirmed, or none was pending, at some time since the last check. */
  #hasProgressed = true;
  #silentMs = 0;
  /** Whether the broker has stored a message since the last check. */
  #hasStored = false;
  #isOpen = true;
  #hasEnded = false;
  #onDrained: (() => void) | undefined;

  /** The channel closes after `requestTimeoutMs` without a confirmation, whether it is stalled or idle. */
  constructor(
    connection: Connection,
    channel: ConfirmChannel,
    description: string,
    broker: Broker,
    failedSends: FailedSends,
  ) {
    const timeoutMs = broker.requestTimeoutMs;
    this.connection = connection;
    connection.users++;
    this.#failedSends = failedSends;
    this.#channel = channel;
    this.#description = `a send to ${description}`;
    this.#watchdog = outsideTrace(() =>
      setTimeout(() => {
        this.#leaveIfWaiting();
        this.#fail(new Error(`no confirmation within ${timeoutMs} ms: ${connection.blocked ?? "check the broker"}`));
        void closeChannel(channel);
      }, timeoutMs),
    ).unref();
    this.#activity = new Activity(broker.progress, this.#description, "call");
    this.#stallCheck = outsideTrace(() => setInterval(() => this.#checkProgress(), STALL_CHECK_MS)).unref();
    channel.on("return", (raw: Message) => this.#markReturned(raw));
    channel.on("error", (error: Error) => this.#fail(error));
    // Run before amqplib's listener, which reports a closed channel in the same way as a rejection.
    channel.prependListener("close", () => this.#fail(new Error("the connection to RabbitMQ was lost")));
  }

  get isOpen(): boolean {
    return this.#isOpen && this.connection.isOpen && !this.connection.isRetired;
  }

  /** Resolves when every message has an outcome. Only one caller may wait at a time. */
  async drained(): Promise<void> {
    if (this.#pending.size > 0) await new Promise<void>((resolve) => (this.#onDrained = resolve));
  }

  /** Publishes a batch. The channel must be open, and the batch must not be empty. */
  publish(batch: Batch): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      const { indexes, route, body, properties } = batch;
      const states = indexes.map(() => "sent" as const);
      const pending: Pending = {
        batch,
        states,
        unconfirmed: states.length,
        rejected: [],
        unroutable: [],
        resolve,
        reject,
      };
      const confirm = (position: number, error: unknown): void => this.#confirm(pending, position, Boolean(error));
      try {
        indexes.forEach((index, position) => {
          // A bound function is smaller than a closure.
          const callback = confirm.bind(null, position);
          this.#channel.publish(route.exchange, route.routingKey, body(index), properties(index), callback);
        });
      } catch (error) {
        // Stop using the channel: older versions of amqplib have already queued the callback, which would misalign
        // every later confirmation.
        this.#isOpen = false;
        if ((error as Error).name === "IllegalOperationError") throw requestError(this.#description, error);
        throw invalidArgument(
          `${this.#description}: cannot encode the headers (${messageOf(error)}); use smaller ones`,
        );
      }
      if (this.#pending.size === 0) this.#progressed();
      this.#pending.set(pending, true);
    });
  }

  #progressed(): void {
    this.#hasProgressed = true;
    this.#silentMs = 0;
    this.#watchdog.refresh();
  }

  #leaveIfWaiting(): void {
    // A resource alarm blocks the publishers of every node.
    if (this.#pending.size > 0 && this.connection.blocked === null) this.connection.failover?.leave();
  }

  #checkProgress(): void {
    if (!this.#hasProgressed && this.#pending.size > 0) {
      const cause = unavailable(
        `RabbitMQ is not confirming messages: ${this.connection.blocked ?? "check the broker"}`,
      );
      this.#activity.failed(cause, nodeClock.now() - STALL_CHECK_MS);
      this.#silentMs += STALL_CHECK_MS;
      if (this.#silentMs >= (this.connection.failover?.afterMs ?? Infinity)) this.#leaveIfWaiting();
    }
    if (this.connection.isRetired && this.#pending.size === 0) this.#end();
    this.#hasStored = false;
    this.#hasProgressed = false;
  }

  #confirm(pending: Pending, position: number, isRejected: boolean): void {
    if (!this.#pending.get(pending)) return;
    this.#progressed();
    if (isRejected) this.#onRejected();
    else {
      this.#hasStored = true;
      this.#failedSends.clear();
    }
    this.#activity.progressed();
    const index = pending.batch.indexes[position] as number;
    if (isRejected) pending.rejected.push(index);
    else if (pending.states[position] === "returned") pending.unroutable.push(index);
    pending.states[position] = "confirmed";
    if (--pending.unconfirmed > 0) return;
    this.#pending.delete(pending);
    pending.resolve(pending);
    if (this.#pending.size === 0) this.#onDrained?.();
  }

  /** A node that cannot reach a queue's leader rejects messages in the same way as a full queue. */
  #onRejected(): void {
    if (this.#activity.lastError !== null) this.#failedSends.add(this.#activity.lastError);
    if (!this.#hasStored) this.connection.refused();
  }

  /**
   * Marks the messages that match a returned one. A return precedes its confirmation but has no sequence number, so
   * every match is marked. This can duplicate a message but never lose one.
   */
  #markReturned(raw: Message): void {
    for (const { batch, states } of this.#pending.keys()) {
      batch.indexes.forEach((index, position) => {
        if (states[position] !== "sent" || batch.properties(index).messageId !== raw.properties.messageId) return;
        if (batch.body(index).equals(raw.content)) states[position] = "returned";
      });
    }
  }

  #end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.connection.users--;
    this.#isOpen = false;
    clearTimeout(this.#watchdog);
    clearInterval(this.#stallCheck);
    this.#activity.end();
    this.#onDrained?.();
  }

  #fail(cause: Error): void {
    if (this.#pending.size > 0 && this.#activity.lastError !== null) this.#failedSends.add(cause);
    this.#end();
    const code = replyCode(cause);
    const limit = Number(/larger than (?:configured )?max size (\d+)/.exec(cause.message)?.[1] ?? Infinity);
    for (const pending of this.#pending.keys()) {
      this.#pending.delete(pending);
      const { batch, states, rejected, unroutable, resolve, reject } = pending;
      const unconfirmed = batch.indexes.filter((_, position) => states[position] !== "confirmed");
      const maxBodyBytes = Math.max(...unconfirmed.map((index) => batch.body(index).length));
      const { exchange, routingKey } = batch.route;
      // A topic permission refuses one routing key. Messages with other keys may have been stored.
      const topic = cause.message.includes("access to topic") ? `topic '${routingKey}' in ` : "";
      const isNamed = cause.message.includes(`${topic}exchange '${exchange || "amq.default"}'`);
      if (isNamed && code === NOT_FOUND)
        resolve({ rejected, unroutable: [...unroutable, ...unconfirmed], isExchangeMissing: true });
      else if (isNamed && code === ACCESS_REFUSED) reject(requestError(this.#description, cause));
      else if (maxBodyBytes <= limit) reject(storeErrors.outcomeUnknown(this.#description, cause));
      else {
        const problem = `message is ${maxBodyBytes} bytes, the broker's limit is ${limit}`;
        reject(invalidArgument(`${this.#description}: ${problem}; raise max_message_size, or send a reference`));
      }
    }
  }
}
