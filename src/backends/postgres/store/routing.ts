/**
 * A client's side of routed notifications (`sql/routines/routing.sql`). It knows whether the schema routes, and connects the
 * watches to the listening connection. Each poll reports the state, so a client follows an upgrade or a restore.
 *
 *     write-policy.ts   which writes are routed          interests.ts      what the server should send
 *     routed-writes.ts  sends them                       registration.ts   tells the server
 *                                                        payloads.ts       decodes what it sends
 */

import { messageOf } from "../../../client/context/error-message.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock, Random } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import type { Database, Statement } from "../connection/database.ts";
import { sqlStateOf } from "../connection/errors.ts";
import { ROUTING } from "../sql/protocol.ts";
import { type Interest, Interests } from "./interests.ts";
import { decodePayload } from "./payloads.ts";
import type { PollResult } from "./poller.ts";
import { type ListenerQuery, Registration } from "./registration.ts";

const CHECK: Statement = { name: "check_interests", isProcedure: true, isWrite: false, kind: "urgent" };
const TIMEOUT_MS = 5_000;
/** How long a client whose registration was refused asks for broadcasts, before it tries again. */
const REFUSED_MS = 30_000;

export interface RoutingListener {
  /** @param isCertain whether the events are durable, and cannot have been forged */
  onEvents(events: readonly WatchEvent[], isCertain: boolean): void;
  /** Called for a write whose events were not sent. */
  onPrefix(prefix: ByteString): void;
  /** Called once the server has a new interest, which earlier writes have not seen. */
  onRegistered(): void;
  /** Called when the server no longer has the interests. */
  onInterrupted(): void;
}

export class Routing {
  watches: RoutingListener | undefined;
  /** Makes the client poll. */
  poll: (ctx: OperationContext) => Promise<unknown> = () => Promise.resolve();
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #interests: Interests;
  #registration: Registration | null = null;
  /** Whether the schema has at least version 6, and this client may use it. */
  #isAvailable = false;
  #isOn = false;
  #refusedUntil = Number.NEGATIVE_INFINITY;

  constructor(database: Database, clock: Clock, random: Random) {
    this.#database = database;
    this.#clock = clock;
    this.#random = random;
    this.#interests = new Interests(clock);
    database.identity.onChange(() => {
      this.close();
      this.#refusedUntil = Number.NEGATIVE_INFINITY;
      this.#inBackground((ctx) => this.poll(ctx));
    });
  }

  /**
   * Whether this client's writes are routed, as those of the others probably are. A client that polls through a pooler
   * loses more claims, and `write_flat` would make each cost a second round trip.
   */
  get isOn(): boolean {
    return this.#isOn && (this.#database.isDirect || this.#registration !== null);
  }

  /** The ID under which this client's interests are registered, or 0. */
  get listener(): bigint {
    return this.#registration?.id ?? 0n;
  }

  /** Whether events reach this client without a read of the log. */
  get carriesEvents(): boolean {
    return this.#isOn && this.#registration?.isSecret === true;
  }

  get needsBroadcasts(): boolean {
    return this.#clock.now() < this.#refusedUntil;
  }

  onPoll({ routing, notifies }: PollResult): void {
    this.#isAvailable = routing !== 0 && !this.needsBroadcasts;
    this.#isOn = this.#isAvailable && routing === ROUTING.on && notifies;
    this.#registration?.updateSoon();
  }

  /** Stops routing this client's writes until the next poll. */
  suspend(): void {
    this.#isOn = false;
  }

  /** Registers the interests on a new listening connection. The caller must then read the log. */
  async open(query: ListenerQuery): Promise<void> {
    this.#registration?.close();
    this.#interests.reset();
    this.#registration = new Registration(query, {
      schema: this.#database.schema,
      clock: this.#clock,
      random: this.#random,
      interests: this.#interests,
      isAvailable: () => this.#isAvailable,
      onOpened: () => this.#inBackground((ctx) => this.check(ctx)),
      onRegistered: () => this.watches?.onRegistered(),
      onFailure: (error) => this.#onFailure(error),
    });
    await this.#registration.start();
  }

  /** Call it when the client has stopped listening. */
  close(): void {
    if (this.#registration === null) return;
    this.#registration.close();
    this.#registration = null;
    this.#interests.reset();
    this.watches?.onInterrupted();
  }

  add(interest: Interest): void {
    this.#interests.add(interest);
    this.#registration?.updateSoon();
  }

  remove(interest: Interest): void {
    this.#interests.remove(interest);
  }

  isRegistered(interest: Interest): boolean {
    return this.#interests.isRegistered(interest);
  }

  /** @param isOwn whether the payload came in the response to this client's write, and not in a notification */
  receive(payload: string, isOwn: boolean): void {
    const registration = this.#registration;
    if (registration === null) return;
    const { prefix, events, isDurable } = decodePayload(payload, registration.isSecret);
    const isCertain = isDurable && (isOwn || registration.isExposed === false);
    if (events.length === 0) this.watches?.onPrefix(prefix);
    else this.watches?.onEvents(events, isCertain);
    if (isOwn) return;
    this.#interests.onNotified(prefix);
    this.#registration?.updateSoon();
  }

  /** Deletes the interests of dead clients, and finds out who can read the names of the channels. */
  async check(ctx: OperationContext): Promise<void> {
    if (!this.#isAvailable) return;
    const registration = this.#registration;
    const { body } = await this.#database.call(CHECK, [], ctx);
    // A role may remember the name after it has lost its privilege.
    if (registration !== null) registration.isExposed ||= body.number() === 1;
  }

  /** The server may refuse the role of `listenUrl`. Until the next attempt, this client then needs broadcasts. */
  #onFailure(error: unknown): void {
    this.#interests.reset();
    this.#isAvailable = this.#isOn = false;
    this.watches?.onInterrupted();
    this.#refusedUntil = this.#clock.now() + REFUSED_MS;
    if (sqlStateOf(error) === "42501") {
      const problem = `the listening connection cannot register its watches, so every write notifies every client (${messageOf(error)})`;
      const remedy = "give its role access to the schema with quorate migrate --grant";
      logOf(this.#clock).warnOnce(`${problem}: ${remedy}`, "QUORATE_POSTGRES");
    }
    this.#inBackground((ctx) => this.poll(ctx));
  }

  #inBackground(work: (ctx: OperationContext) => Promise<unknown>): void {
    const run = async (): Promise<void> => {
      using ctx = new OperationContext(this.#clock, { timeoutMs: TIMEOUT_MS });
      // The store reports outages, and the client's maintenance repeats both kinds of work.
      await work(ctx).catch(() => undefined);
    };
    void outsideTrace(run);
  }
}
