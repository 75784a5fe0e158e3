/**
 * A consumer's channel: prefetching and acknowledgements.
 *
 * The prefetch count of an AMQP consumer is fixed, so the window is resized by adding and cancelling AMQP consumers.
 * RabbitMQ counts a delivery that is in flight during a cancellation as a failed one. A consumer is therefore cancelled
 * when it has no credit left, or after deliveries have paused.
 */
import type { Channel, Message } from "amqplib";
import { InFlightMap } from "../../brokers/in-flight-map.ts";
import { sleep } from "../../shared/node/clock.ts";
import { closeChannel } from "./connection.ts";

const QUIET_MS = 25;
const MAX_QUIET_ROUNDS = 20;
/** Brokers can limit the consumers per channel, so `allow` reaches its count in about this many steps. */
const MAX_STEPS = 4;

interface Credit {
  readonly consumerTag: string;
  readonly size: number;
  used: number;
}

export class Subscription {
  /** Resolves when the channel is unusable. The broker redelivers what was not acknowledged. */
  readonly ended: Promise<void>;
  /** Why the broker ended the subscription, if it gave a reason. */
  failure: Error | undefined;
  /** Whether the broker cancelled a consumer while messages were unsettled. */
  wasCancelledWhileBusy = false;
  readonly #channel: Channel;
  readonly #queue: string;
  readonly #deliver: (raw: Message) => void;
  readonly #credits: Credit[] = [];
  /** The unsettled messages, in delivery order. */
  readonly #unsettled = new InFlightMap<Message, Credit>();
  readonly #onEnd: () => void;
  /** The cancelled AMQP consumers that may still have unsettled messages. */
  #cancelled: Credit[] = [];
  /** The argument of `allow`, or 0 if it does not apply. */
  #allowed = 0;
  #acks: Message[] = [];
  #consumers = 0;
  #deliveries = 0;
  #window = 0;
  #wanted = 0;
  #resizing: Promise<unknown> | null = null;
  #pausing: Promise<void> | null = null;
  #isOpen = true;

  constructor(channel: Channel, queue: string, deliver: (raw: Message) => void) {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.ended = promise;
    this.#channel = channel;
    this.#queue = queue;
    this.#deliver = deliver;
    this.#onEnd = () => {
      this.#isOpen = false;
      resolve();
    };
    channel.once("close", this.#onEnd);
    channel.on("error", (error: Error) => (this.failure ??= error));
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** A number that changes with each delivery, or null unless the subscription wants a message and holds none. */
  get idleMark(): number | null {
    return this.#isOpen && this.#window > 0 && this.#unsettled.size === 0 ? this.#deliveries : null;
  }

  /** Starts deliveries. */
  async start(prefetch: number): Promise<void> {
    this.#wanted = prefetch;
    await this.#change(this.#add(prefetch));
  }

  /**
   * Moves the prefetch window towards `prefetch` by adding or cancelling one AMQP consumer. Ignores small changes, and
   * has no effect on the window while deliveries are paused or another resize is in flight.
   */
  resize(prefetch: number): void {
    if (this.#wanted === 0) return;
    this.#wanted = prefetch;
    const last = this.#credits.at(-1);
    if (this.#resizing !== null || last === undefined) return;
    if (prefetch >= 1.5 * this.#window) void this.#change(this.#add(prefetch - this.#window));
    else if (prefetch <= this.#window - last.size && last.used === last.size) void this.#change(this.#cancelLast());
  }

  /** Grows the window until `count` messages can be unsettled, including those that were delivered before a pause. */
  allow(count: number): void {
    this.#allowed = count;
    this.#topUp();
  }

  allowOneMore(): void {
    this.#flush();
    this.allow(this.#leftOver() + 1);
  }

  /** Ends the effect of `allow`, and grows the window to `prefetch`. Returns false if that is not possible yet. */
  widen(prefetch: number): boolean {
    if (this.#resizing !== null || this.#pausing !== null || this.#leftOver() > 0) return false;
    this.#allowed = 0;
    this.#wanted = prefetch;
    if (prefetch > this.#window) void this.#change(this.#add(prefetch - this.#window));
    return true;
  }

  /** Returns the number of ready messages in the queue. */
  async backlog(): Promise<number> {
    return (await this.#channel.checkQueue(this.#queue)).messageCount;
  }

  /**
   * Stops deliveries. Acknowledgements are withheld until the consumers are cancelled, because each would cause another
   * delivery.
   */
  pause(): Promise<void> {
    this.#wanted = 0;
    this.#allowed = 0;
    this.#pausing ??= this.#cancelAll()
      .catch(() => this.abort())
      .finally(() => {
        this.#pausing = null;
        this.#flush();
      });
    return this.#pausing;
  }

  ack(raw: Message): void {
    if (this.#acks.push(raw) === 1) process.nextTick(() => this.#flush());
  }

  reject(raw: Message, requeue: boolean): void {
    this.#forget(raw);
    this.#write(() => this.#channel.reject(raw, requeue));
    this.#topUp();
  }

  /** Gives acknowledgements time to reach the queue. AMQP does not confirm them, and a closing channel can drop them. */
  async sync(): Promise<void> {
    this.#flush();
    if (this.#isOpen && this.#deliveries > 0) await this.#roundTrip().catch(() => undefined);
  }

  async close(): Promise<void> {
    await this.sync();
    await closeChannel(this.#channel);
  }

  abort(): Promise<void> {
    this.#onEnd();
    return closeChannel(this.#channel);
  }

  #change(request: Promise<void>): Promise<void> {
    this.#resizing = request
      .catch(() => this.abort())
      .finally(() => {
        this.#resizing = null;
        this.#topUp();
      });
    return request;
  }

  #topUp(): void {
    if (this.#allowed === 0 || this.#resizing !== null || this.#pausing !== null || !this.#isOpen) return;
    const missing = this.#allowed - this.#window - this.#leftOver();
    if (missing <= 0) return;
    void this.#change(this.#add(this.#credits.length < MAX_STEPS ? missing : this.#allowed - this.#window));
  }

  /** Counts the unsettled messages of cancelled AMQP consumers. */
  #leftOver(): number {
    this.#cancelled = this.#cancelled.filter(({ used }) => used > 0);
    return this.#cancelled.reduce((sum, { used }) => sum + used, 0);
  }

  async #add(size: number): Promise<void> {
    const credit: Credit = { consumerTag: `quorate-${++this.#consumers}`, size, used: 0 };
    this.#credits.push(credit);
    this.#window += size;
    const receive = (raw: Message | null): void => {
      if (!this.#isOpen) return;
      // The broker cancelled the consumer: the queue was deleted or, since RabbitMQ 4.3, a delivery timed out.
      if (raw === null) {
        this.wasCancelledWhileBusy = this.#unsettled.size > 0;
        this.failure ??= new Error("the broker cancelled the consumer");
        return void this.abort();
      }
      credit.used++;
      this.#deliveries++;
      this.#unsettled.set(raw, credit);
      this.#deliver(raw);
    };
    await this.#channel.prefetch(size);
    await this.#channel.consume(this.#queue, receive, { consumerTag: credit.consumerTag });
  }

  async #cancelLast(): Promise<void> {
    const credit = this.#credits.pop();
    if (credit === undefined) return;
    this.#window -= credit.size;
    await this.#channel.cancel(credit.consumerTag);
    this.#cancelled = [...this.#cancelled.filter(({ used }) => used > 0), credit];
  }

  async #cancelAll(): Promise<void> {
    await this.#resizing;
    for (let round = 0; round < MAX_QUIET_ROUNDS && this.#credits.some(({ used, size }) => used < size); round++) {
      const before = this.#deliveries;
      if ((await this.#roundTrip()) === 0 && this.#deliveries === before) break;
    }
    while (this.#credits.length > 0) await this.#cancelLast();
  }

  /**
   * Makes a round trip to the queue and waits `QUIET_MS`, so that acknowledgements and deliveries in flight can arrive.
   * Returns the queue's number of ready messages.
   */
  async #roundTrip(): Promise<number> {
    const backlog = await this.backlog();
    await sleep(QUIET_MS);
    return backlog;
  }

  /** Sends the pending acknowledgements. One frame covers all messages before the oldest unsettled one. */
  #flush(): void {
    if (this.#pausing !== null) return;
    const acks = this.#acks.sort((a, b) => a.fields.deliveryTag - b.fields.deliveryTag);
    this.#acks = [];
    for (const raw of acks) this.#forget(raw);
    const oldest = this.#unsettled.oldestKey?.fields.deliveryTag ?? Infinity;
    const prefixEnd = acks.findLastIndex((raw) => raw.fields.deliveryTag < oldest);
    this.#write(() => {
      for (const [index, raw] of acks.entries()) if (index >= prefixEnd) this.#channel.ack(raw, index === prefixEnd);
    });
    this.#topUp();
  }

  #forget(raw: Message): void {
    const credit = this.#unsettled.get(raw);
    if (credit !== undefined) credit.used--;
    this.#unsettled.delete(raw);
  }

  /**
   * Calls `send`, and aborts the subscription if it throws, as amqplib does once the channel or its connection is
   * closing.
   */
  #write(send: () => void): void {
    try {
      send();
    } catch {
      void this.abort();
    }
  }
}
