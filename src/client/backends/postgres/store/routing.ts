/**
 * A client's side of routed notifications (`sql/v6/`): it registers the interests on the listening connection, and decodes
 * what writers send to its channel. Each poll reports whether the schema routes, so a client follows an upgrade or a restore.
 */
import type { Clock, Random } from "../../../../environment.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import type { ByteString, WatchEvent } from "../../../../shared/wire/kv.ts";
import { messageOf } from "../../../context/error-message.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import type { Database, Statement } from "../connection/database.ts";
import { sqlStateOf } from "../connection/errors.ts";
import type { Row } from "../connection/pg.ts";
import { ROUTING } from "../sql/v6/interests.ts";
import { PAYLOAD } from "../sql/v6/routed-writes.ts";
import { type Interest, Interests, type Update } from "./interests.ts";
import { logPrefix } from "./log-reader.ts";
import type { PollResult } from "./poller.ts";
import { byteaArray, decodeEvents } from "./wire.ts";

const CHECK: Statement = { name: "check_interests", isProcedure: true, isWrite: false, kind: "urgent" };
const TIMEOUT_MS = 5_000;
/** How long a client whose registration was refused asks for broadcasts, before it tries again. */
const REFUSED_MS = 30_000;
/** A client with larger batches also broadcasts its next writes. In a mix of both kinds, its peers would get more notifications. */
const BULK = { operations: 64, broadcasts: 16 } as const;

/** Runs a statement on the listening connection. If that is lost, `close` is called before it rejects. */
export type ListenerQuery = (text: string, values: readonly unknown[]) => Promise<readonly Row[]>;

/** The routed notifications of one listening connection. */
interface Channel {
  readonly query: ListenerQuery;
  /** Identifies its rows in the table `interest`. It is 0 until the first registration. */
  id: bigint;
  isRegistering: boolean;
  isSecret: boolean;
  /** Whether a role that may not write keys could know the name. Null until that is checked. */
  isExposed: boolean | null;
}

export interface RoutingListener {
  /** @param isCertain whether the events are durable, and cannot have been forged */
  onEvents(events: readonly WatchEvent[], isCertain: boolean, isOwn: boolean): void;
  /** Called for a write whose events were not sent. */
  onPrefix(prefix: ByteString, isOwn: boolean): void;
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
  readonly #interests = new Interests();
  #channel: Channel | null = null;
  /** Whether the schema has version 6, and this client may use it. */
  #isAvailable = false;
  #isOn = false;
  #broadcastsLeft = 0;
  #refusedUntil = Number.NEGATIVE_INFINITY;

  constructor(database: Database, clock: Clock, random: Random) {
    this.#database = database;
    this.#clock = clock;
    this.#random = random;
    database.identity.onChange(() => {
      this.close();
      this.#refusedUntil = Number.NEGATIVE_INFINITY;
      this.#inBackground((ctx) => this.poll(ctx));
    });
  }

  /**
   * Whether this client's writes are routed, as those of the others probably are. A client that polls through a pooler
   * loses more claims and handoffs, and `write_flat` would make each cost a second round trip.
   */
  get isOn(): boolean {
    return this.#isOn && (this.#database.isDirect || this.#channel !== null);
  }

  /** The ID under which this client's interests are registered, or 0. */
  get listener(): bigint {
    return this.#channel?.id ?? 0n;
  }

  /** Whether events reach this client without a read of the log. */
  get carriesEvents(): boolean {
    return this.#isOn && this.#channel?.isSecret === true;
  }

  get needsBroadcasts(): boolean {
    return this.#clock.now() < this.#refusedUntil;
  }

  onPoll({ routing, notifies }: PollResult): void {
    this.#isAvailable = routing !== 0 && !this.needsBroadcasts;
    this.#isOn = this.#isAvailable && routing === ROUTING.on && notifies;
    this.#registerSoon();
  }

  /** Records a write of this many operations, and returns whether it may be routed. */
  admits(operations: number): boolean {
    this.#broadcastsLeft = operations > BULK.operations ? BULK.broadcasts : Math.max(0, this.#broadcastsLeft - 1);
    return this.#broadcastsLeft === 0;
  }

  /** Stops routing this client's writes until the next poll. */
  suspend(): void {
    this.#isOn = false;
  }

  /** Registers the interests on a new listening connection. The caller must then read the log. */
  async open(query: ListenerQuery): Promise<void> {
    const channel = { query, id: 0n, isRegistering: this.#isAvailable, isSecret: false, isExposed: null };
    this.#channel = channel;
    this.#interests.reset();
    if (this.#isAvailable) await this.#register(channel);
  }

  /** Call it when the client has stopped listening. */
  close(): void {
    if (this.#channel === null) return;
    this.#channel = null;
    this.#interests.reset();
    this.watches?.onInterrupted();
  }

  add(interest: Interest): void {
    this.#interests.add(interest);
    this.#registerSoon();
  }

  remove(interest: Interest): void {
    this.#interests.remove(interest);
  }

  isRegistered(interest: Interest): boolean {
    return this.#interests.isRegistered(interest);
  }

  /** @param isOwn whether the payload came in the response to this client's write, and not in a notification */
  receive(payload: string, isOwn: boolean): void {
    const channel = this.#channel;
    if (channel === null) return;
    const bytes = Buffer.from(payload.slice(1), "base64");
    const isPrefix = payload.startsWith(PAYLOAD.prefix);
    const events = isPrefix || !channel.isSecret ? [] : eventsOf(bytes);
    // Without events or a prefix, anything may have been written.
    const prefix = isPrefix ? bytes.toString("latin1") : logPrefix(events[0]?.kv.key ?? "");
    const isCertain = payload.startsWith(PAYLOAD.durable) && (isOwn || channel.isExposed === false);
    if (events.length === 0) this.watches?.onPrefix(prefix, isOwn);
    else this.watches?.onEvents(events, isCertain, isOwn);
    if (isOwn) return;
    this.#interests.onNotified(prefix);
    this.#registerSoon();
  }

  /** Deletes the interests of dead clients, and finds out who can read the names of the channels. */
  async check(ctx: OperationContext): Promise<void> {
    if (!this.#isAvailable) return;
    const channel = this.#channel;
    const { body } = await this.#database.call(CHECK, [], ctx);
    // A role may remember the name after it has lost its privilege.
    if (channel !== null) channel.isExposed ||= body.number() === 1;
  }

  #registerSoon(): void {
    const channel = this.#channel;
    if (channel === null || channel.isRegistering || !this.#isAvailable || !this.#interests.isDue) return;
    channel.isRegistering = true;
    const register = async (): Promise<void> => {
      if (await this.#register(channel)) this.watches?.onRegistered();
    };
    this.#clock.soon(() => void outsideTrace(register));
  }

  /** Returns whether the server has a new interest. */
  async #register(channel: Channel): Promise<boolean> {
    try {
      const update = this.#channel === channel ? this.#interests.takeUpdate() : new Map();
      return update.size > 0 && (await this.#send(channel, update));
    } catch (error) {
      if (this.#channel === channel) this.#onFailure(error);
      return false;
    } finally {
      channel.isRegistering = false;
      if (this.#channel === channel) this.#registerSoon();
    }
  }

  async #send(channel: Channel, update: Update): Promise<boolean> {
    const isFirst = channel.id === 0n;
    const id = isFirst ? (this.#random.uint64() >> 1n) | 1n : channel.id;
    const interests = [...update.values()].flat();
    const columns = (["prefix", "start", "end", "needle"] as const).map((name) =>
      byteaArray(interests.map((interest) => interest[name])),
    );
    const text = `CALL ${this.#database.schema.id}.set_interests($1, $2, $3, $4, $5, $6, $7, NULL)`;
    const [[isSecret] = []] = await channel.query(text, [id, isFirst, byteaArray([...update.keys()]), ...columns]);
    if (this.#channel !== channel) return false;
    [channel.id, channel.isSecret] = [id, isSecret === "t"];
    if (isFirst) this.#inBackground((ctx) => this.check(ctx));
    return this.#interests.confirm(update);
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

/** Returns none if the row is malformed. */
function eventsOf(row: Buffer): readonly WatchEvent[] {
  try {
    return decodeEvents([row]);
  } catch {
    return [];
  }
}
