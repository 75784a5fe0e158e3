/**
 * Takes messages out of a queue: claims them ahead of their use, up to `prefetch`, in batches, and holds them on its
 * session's lease until they are acknowledged.
 *
 *     watch of wake keys ─┐
 *     poll, due, grace ───┴▶ look ─▶ claim ─▶ ready ─▶ receive / for await ─▶ ack, retry, reject
 *
 * When the session is lost, everything held is over (`Delivery.signal`), and it goes on with the next session.
 */

import { checkOptions } from "../../../shared/arguments/check.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import { Backoff } from "../../connection/backoff.ts";
import { reasonOf } from "../../context/error-message.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { comparison, putOp } from "../../kv/requests.ts";
import type { Session } from "../../session/session.ts";
import { MAX_STEPS, sharedCombiner } from "../../session/txn-batcher.ts";
import { readChunks } from "../chunks.ts";
import { firstReceive, RECEIVE } from "../option-rules.ts";
import type { Claim } from "./claim.ts";
import type { Claimed, ClaimedMessage } from "./claimer.ts";
import { CONSUMER, type ConsumerOptions, type ConsumerParts, type ReceiveOptions } from "./consumer-options.ts";
import { Delivery, type DeliveryParts, type Ended } from "./delivery.ts";
import { Inbox } from "./inbox.ts";
import { turnIn } from "./last-attempts.ts";
import { type Begun, runLine } from "./message-group.ts";
import { followWakes } from "./notifications.ts";
import { Lanes } from "./partitions.ts";
import { PauseState } from "./pause.ts";
import { Polling } from "./polling.ts";
import { promote } from "./promotion.ts";
import { Search } from "./scanner.ts";

export type { ConsumerOptions, ReceiveOptions };

/** A garbage collection makes quick handlers look slow. They get this long to use their surplus before it is released. */
const TRIM_DELAY_MS = 10;
/** Lines that wait for the next attempt at a message, beside what is held: each keeps some messages in memory. */
const MOST_RESTING = 256;

/** A message that was claimed, itself or in its line, and begun. */
interface Held extends Pick<DeliveryParts, "claim" | "found" | "fence" | "condition" | "inLine"> {
  /** How often before. */
  readonly begun: number;
}

/** Receives queue messages singly or in batches, and holds each until it is settled by `ack`, `retry` or `reject`. */
export class Consumer<T> implements AsyncDisposable {
  readonly #parts: ConsumerParts<T>;
  #prefetch: number;
  readonly #visibilityMs: number;
  readonly #polling: Polling;
  readonly #lanes: Lanes;
  readonly #pause: PauseState;
  readonly #ready: Delivery<T>[] = [];
  readonly #unsettled = new PendingMap<Delivery<T>>();
  #deliveries = 0;
  readonly #closing = new AbortController();
  /** Who waits for a message, the longest first. */
  readonly #receivers: (() => void)[] = [];
  /** The search, when it waits. */
  #resume: (() => void) | null = null;
  /** Messages and lines that are held, but for lines that rest. */
  #held = 0;
  #resting = 0;
  #isTrimming = false;
  /** Whether `aim` sets the prefetch count, which is then no strict limit. */
  #isPaced = false;
  #running: Promise<void> | null = null;
  #looking: Promise<unknown> | null = null;
  #handedOff: Promise<void> | null = null;
  #failure: unknown = null;
  #wakeups = 0;
  /** When somebody wanted a message last. */
  #receivedAt = 0;

  /** @internal `queue.consumer()` makes them. @throws QuorateError `INVALID_ARGUMENT` */
  constructor(parts: ConsumerParts<T>, options: ConsumerOptions = {}) {
    options = checkOptions("queue.consumer", options, CONSUMER);
    const { prefetch = 16, visibilityMs = Number.POSITIVE_INFINITY, pollMs = 1_000 } = options;
    this.#parts = parts;
    this.#prefetch = prefetch;
    this.#visibilityMs = visibilityMs;
    this.#pause = new PauseState(parts.sessions.store, parts.layout.paused);
    this.#lanes = new Lanes(parts.layout.lanes, parts.sessions.store.clock.now());
    this.#polling = new Polling(parts.sessions.store, this.#lanes, pollMs);
  }

  /** Whether the consumer has stopped claiming messages. */
  get closing(): boolean {
    return this.#closing.signal.aborted;
  }

  /** What it has waits for longer than it may be held: whoever receives here is busy, and others may have more time. */
  get #isStuck(): boolean {
    return this.#receivers.length === 0 && this.#clock.now() - this.#receivedAt >= this.#visibilityMs;
  }

  /** @internal Processors know how quick their handlers are. What is too much and not begun goes back. */
  aim(prefetch: number): void {
    this.#isPaced = true;
    if (prefetch > this.#prefetch) this.#resume?.();
    this.#prefetch = prefetch;
    if (this.#isTrimming || this.#held <= prefetch || this.#ready.length === 0) return;
    this.#isTrimming = true;
    this.#clock.after(TRIM_DELAY_MS, () => this.#trim());
  }

  #trim(): void {
    this.#isTrimming = false;
    for (let at = this.#ready.length - 1, tooMany = this.#held - this.#prefetch; at >= 0 && tooMany > 0; at--) {
      const delivery = this.#ready[at];
      // One in a line would come back: the line stays here.
      if (delivery === undefined || delivery.key !== null) continue;
      this.#ready.splice(at, 1);
      tooMany -= 1;
      void delivery.unused().catch(() => undefined);
    }
  }

  /** @internal How many other consumers come before this one for a key, as far as it knows them. All agree, but for a while. */
  turnOf(key: string): number {
    return this.#lanes.turnOf(key);
  }

  /** Number of messages that the consumer holds. */
  get held(): number {
    return this.#held;
  }

  /**
   * Waits until a message is available, then returns up to `max` messages.
   * @throws QuorateError `TIMEOUT`, `ABORTED`, or the error that stopped the consumer
   */
  async receive(given: ReceiveOptions = {}): Promise<readonly Delivery<T>[]> {
    const { max = 1, ...options } = checkOptions("consumer.receive", given, RECEIVE);
    const call = this.#running === null ? firstReceive(options) : options;
    this.#start();
    let ready = this.#takeReady(max);
    if (ready.length > 0) return ready;
    using ctx = new OperationContext(this.#clock, call);
    while (ready.length === 0) {
      if (this.#failure !== null) throw this.#failure;
      if (this.closing) return [];
      await this.#turn(ctx);
      ready = this.#takeReady(max);
    }
    return ready;
  }

  #takeReady(max: number): readonly Delivery<T>[] {
    const taken: Delivery<T>[] = [];
    while (taken.length < max) {
      const next = this.poll();
      if (next === undefined) break;
      taken.push(next);
    }
    return taken;
  }

  /** @internal Returns a prefetched message, if any, without waiting. */
  poll(): Delivery<T> | undefined {
    if (this.#visibilityMs !== Number.POSITIVE_INFINITY) this.#receivedAt = this.#clock.now();
    while (this.#ready.length > 0 && !this.closing) {
      const next = this.#ready.shift();
      // It may have been lost while it waited here.
      if (next?.held !== true) continue;
      next.taken();
      return next;
    }
    return undefined;
  }

  /** Yields messages one at a time until the consumer is closed. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Delivery<T>, void, undefined> {
    this.#start();
    for (;;) {
      const delivery = this.poll();
      if (delivery !== undefined) yield delivery;
      else if (this.#failure !== null) throw this.#failure;
      else if (this.closing) return;
      else await new Promise<void>((resolve) => this.#addReceiver(resolve));
    }
  }

  /**
   * Stops claiming messages and releases the prefetched ones. Messages already received remain held until they are
   * settled.
   */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#wake();
    await this.#running;
  }

  /** Closes the consumer and also releases received but unsettled messages for redelivery. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
    await Promise.allSettled([...this.#unsettled.values()].map((message) => message.retry()));
  }

  get #clock() {
    return this.#parts.sessions.store.clock;
  }

  #start(): void {
    this.#running ??= this.#run();
  }

  /** One session after the other. */
  async #run(): Promise<void> {
    const { sessions, agree } = this.#parts;
    const backoff = new Backoff(sessions.store.random);
    const watching = this.#watch();
    while (!this.#closing.signal.aborted && this.#failure === null) {
      using ctx = new OperationContext(this.#clock, { signal: this.#closing.signal });
      try {
        await agree(ctx);
        await this.#runIn(await sessions.current(ctx.callOptions()));
        backoff.reset();
      } catch (error) {
        if (this.#closing.signal.aborted) break;
        if (isHopeless(error)) this.#failure = error;
        else await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
    this.#closing.abort();
    await this.#giveBack();
    this.#wake();
    await watching;
  }

  async #runIn(session: Session): Promise<void> {
    const { layout, sessions } = this.#parts;
    const { store } = sessions;
    const self = `${session.id.toString(16)}.${session.nextNumber()}`;
    const combiner = sharedCombiner(store, session, layout.writers);
    const search = new Search(combiner, layout, this.#lanes, self, this.#pause);
    using ctx = new OperationContext(this.#clock, { signal: this.#closing.signal }, session);
    const inbox = new Inbox(combiner, layout, self, (message) => {
      this.#handedOff = Promise.all([this.#handedOff, this.#accept([message])]).then(() => undefined);
    });
    const joined = await search.join(this.#prefetch);
    this.#lanes.wakeAll(this.#clock.now());
    try {
      while (!ctx.isDone) {
        if (this.#pause.isPaused) {
          await this.#giveBack();
          await this.#pause.untilResumed(this.#polling.intervalMs, ctx);
          this.#lanes.wakeAll(this.#clock.now());
        }
        const want = this.#isStuck ? 0 : this.#prefetch - this.#held;
        // Not for each message alone, unless somebody waits for it.
        if (want <= 0 || (this.#ready.length > 0 && want < this.#prefetch / 4)) {
          await this.#change(ctx);
          continue;
        }
        const wakeups = this.#wakeups;
        const looking = search.claim(Math.min(want, MAX_STEPS), ctx);
        // What was claimed is known also when the wait is over first: it must be given back.
        const accepted = looking.then(({ claimed }) => this.#accept(claimed));
        this.#looking = accepted.catch(() => undefined);
        const { claimed, nextDue } = await looking;
        await accepted;
        inbox.recordClaims(claimed.length);
        if (nextDue !== null && nextDue <= this.#clock.wallClock()) {
          if ((await promote(store, layout, combiner, ctx)) > 0) continue;
        }
        // Handlers start before the next search is prepared.
        if (claimed.length > 0) await new Promise<void>((resolve) => this.#clock.soon(resolve));
        else if (wakeups === this.#wakeups && !this.#pause.isPaused) {
          if (this.#receivers.length > 0 && this.#parts.lastAttempt > 1) inbox.offer(this.#lanes.idle());
          await this.#idle(nextDue, ctx);
        }
      }
    } finally {
      await inbox.withdraw();
      await combiner.discard(layout.consumer(self), joined);
    }
  }

  async #accept(claimed: readonly Claimed[]): Promise<void> {
    this.#held += claimed.length;
    const begun: Promise<void>[] = [];
    for (const one of claimed) {
      if (one.type === "line") this.#runLine(one);
      // What waits for its turn holds up no others.
      else if (one.isSuspect && one.begun === this.#parts.lastAttempt - 1) void this.#begin(one, true);
      else begun.push(this.#begin(one, false));
    }
    // A handoff can coincide with a claim for the last free slot.
    if (this.#isPaced) this.aim(this.#prefetch);
    else this.#trim();
    await Promise.all(begun);
  }

  async #begin({ claim, found, begun, isWritten }: ClaimedMessage, isLast: boolean): Promise<void> {
    let endTurn = (): void => undefined;
    const ended = (): void => {
      endTurn();
      this.#let();
    };
    const key = this.#parts.layout.begun(found.token);
    const count = (times: number): Promise<unknown> =>
      claim.write({ request: { compare: [], success: [putOp(key, `${times}`)], failure: [] } });
    try {
      if (isLast) {
        // Until its turn has come this time does not count.
        await count(begun);
        endTurn = await this.#isolate(claim);
      }
      if (isLast || isWritten) await count(begun + 1);
    } catch {
      // Nobody would let it go as long as the session lives.
      await claim.drop([this.#parts.layout.wake(found.stored.envelope.l)]);
      return ended();
    }
    await this.#deliver({ claim, found, begun, fence: claim.fence, condition: claim.condition, inLine: false }, ended);
  }

  /** Waits until no other last attempt is starting in this client. Call the result when the attempt has ended. */
  async #isolate(claim: Claim): Promise<() => void> {
    using ctx = new OperationContext(this.#clock, { signal: this.#closing.signal }, claim);
    return await turnIn(claim.session, this.#clock, ctx);
  }

  #runLine(line: Extract<Claimed, { type: "line" }>): void {
    const { sessions, layout } = this.#parts;
    const { claim } = line;
    const deliver = ({ found, begun, fence }: Begun, ended: (ended: Ended) => void): Promise<void> => {
      // The claim stays from attempt to attempt, the count of them does not.
      const condition = comparison(layout.begun(found.token), { modRevision: fence });
      return this.#deliver({ claim, found, begun, fence, condition, inLine: true }, ended);
    };
    let isResting = false;
    const rest = (): void => {
      if (this.#resting >= MOST_RESTING) return;
      isResting = true;
      this.#resting += 1;
      this.#let();
    };
    const wakes = (): boolean => {
      if (!isResting) return true;
      if (this.#held >= this.#prefetch) return false;
      isResting = false;
      this.#resting -= 1;
      this.#held += 1;
      return true;
    };
    const isClosing = (): boolean => this.closing || this.#isStuck || this.#pause.isPaused;
    const isolate = async (begun: number): Promise<(() => void) | null> =>
      begun === this.#parts.lastAttempt - 1 ? await this.#isolate(claim) : null;
    runLine(sessions.store, layout, line, { deliver, isClosing, rest, wakes, isolate })
      // Lost with the session, or closed: another has the line, and what it was is told by the deliveries.
      .catch(() => undefined)
      .finally(() => {
        if (isResting) this.#resting -= 1;
        else this.#let();
      });
  }

  async #deliver(held: Held, ended: (ended: Ended) => void): Promise<void> {
    const { layout, sessions, decode, attempts } = this.#parts;
    const { claim, found, fence, condition, inLine, begun } = held;
    let over = false;
    const id = this.#deliveries++;
    const onEnd = (how: Ended): void => {
      if (over) return;
      over = true;
      forget();
      this.#unsettled.delete(id);
      ended(how);
    };
    let forget = (): void => undefined;
    const visibilityMs = this.#visibilityMs;
    const { store } = sessions;
    const parts = { claim, found, fence, condition, inLine, store, layout, attempt: begun + 1, visibilityMs, onEnd };
    // One that is lost with its session is let go, too.
    forget = claim.onEnd(() => onEnd("back"));
    try {
      if (begun >= attempts) {
        await this.#bury(parts, `delivered ${begun} times and never acknowledged`);
        return;
      }
      let value: T;
      try {
        const { fault, envelope, payload } = found.stored;
        if (fault !== null) throw fault;
        const { c: chunks = 0 } = envelope;
        value = decode(
          chunks === 0 ? payload : await readChunks((range) => claim.read(range), layout.chunks(found.token), chunks),
        );
      } catch (error) {
        if (!claim.held || isHopeless(error)) throw error;
        await this.#bury(parts, `the message cannot be read: ${reasonOf(error)}`);
        return;
      }
      const delivery = new Delivery(parts, value);
      // Lines go on until their message is there: by then, nobody may look for it any more.
      if (this.closing || this.#pause.isPaused) return await delivery.unused();
      if (!over) this.#unsettled.set(id, delivery);
      this.#ready.push(delivery);
      this.#receivers.shift()?.();
    } catch (error) {
      await claim.drop([layout.wake(found.stored.envelope.l)]);
      if (!isHopeless(error)) return;
      this.#failure = error;
      this.#wake();
    }
  }

  async #bury(parts: ConstructorParameters<typeof Delivery>[0], reason: string): Promise<void> {
    await new Delivery({ ...parts, visibilityMs: Number.POSITIVE_INFINITY }, null).reject(reason);
  }

  #let(): void {
    this.#held -= 1;
    this.#resume?.();
  }

  /** What was claimed for nobody goes back at once. */
  async #giveBack(): Promise<void> {
    await this.#looking;
    await this.#handedOff;
    const unused = this.#ready.splice(0).filter(({ held }) => held);
    await Promise.all(unused.map((delivery) => delivery.unused().catch(() => undefined)));
  }

  async #watch(): Promise<void> {
    const { layout, sessions } = this.#parts;
    const { signal } = this.#closing;
    try {
      await followWakes({ store: sessions.store, layout, lanes: this.#lanes, pause: this.#pause }, signal, () => {
        this.#wakeups += 1;
        this.#resume?.();
      });
    } catch (error) {
      this.#failure ??= error;
      this.#closing.abort();
      this.#wake();
    }
  }

  /** Until something came, is due, may be taken from others, or it is time to look. */
  async #idle(nextDue: number | null, ctx: OperationContext): Promise<void> {
    const timer = this.#clock.after(this.#polling.nextDelayMs(nextDue), () => this.#resume?.());
    try {
      await this.#change(ctx);
    } finally {
      timer.cancel();
    }
    this.#polling.pollIfDue();
  }

  /** Until the search has something to do. */
  async #change(ctx: OperationContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#resume = resolve;
    try {
      await ctx.race(promise);
    } finally {
      this.#resume = null;
    }
  }

  /** Until it is a receiver's turn. */
  async #turn(ctx: OperationContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#addReceiver(resolve);
    try {
      await ctx.race(promise);
    } catch (error) {
      const at = this.#receivers.indexOf(resolve);
      if (at >= 0) this.#receivers.splice(at, 1);
      // Its turn came, and it is gone: the next one's.
      else this.#receivers.shift()?.();
      throw error;
    }
  }

  #addReceiver(wake: () => void): void {
    this.#receivers.push(wake);
    // The search may be waiting for demand.
    this.#resume?.();
  }

  /** All must look. */
  #wake(): void {
    this.#resume?.();
    for (const resolve of this.#receivers.splice(0)) resolve();
  }
}

/** Neither time nor another session helps. */
function isHopeless(error: unknown): boolean {
  const code = (error as { readonly code?: string }).code;
  return code === "CLOSED" || code === "PERMISSION_DENIED" || code === "INVALID_ARGUMENT" || code === "MISMATCH";
}
