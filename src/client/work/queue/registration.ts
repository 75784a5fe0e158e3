/** The parts of a consumer that last for one session: its keys in the registry, and its ways to get claims. */
import type { Session } from "../../session/session.ts";
import { sharedBatcher, type TxnBatcher } from "../../session/txn-batcher.ts";
import type { Throttle } from "../handlers/outages/throttle.ts";
import type { Starts } from "../handlers/starts.ts";
import { LimitedClaims } from "./claims/limited-claims.ts";
import type { Rotation } from "./claims/rotation.ts";
import { Scanner } from "./claims/scanner.ts";
import type { ConsumerParts } from "./delivery/consumer-options.ts";
import type { PrefetchWindow } from "./delivery/prefetch-window.ts";
import type { Partitions } from "./fleet/partitions.ts";
import { RegistryEntry } from "./fleet/registry-entry.ts";
import { RosterWriter } from "./fleet/roster-writer.ts";
import { EagerConsumer } from "./handoff/eager-start.ts";
import { Inbox } from "./handoff/inbox.ts";
import { LocalClaims, type LocalClaimsOptions } from "./handoff/local-claims.ts";
import type { PauseState } from "./store/pause.ts";

export interface RegistrationOptions {
  readonly queue: ConsumerParts<unknown>;
  readonly window: Pick<PrefetchWindow, "capacity" | "claimable" | "acquire" | "release">;
  readonly partitions: Partitions;
  readonly pause: PauseState;
  readonly starts: Starts;
  readonly rotation: Rotation;
  readonly eagerConsumers: Set<EagerConsumer>;
}

type Receiver = Pick<LocalClaimsOptions, "idle" | "accept">;

export class Registration {
  readonly batcher: TxnBatcher;
  readonly help: RosterWriter;
  readonly limited: LimitedClaims | undefined;
  readonly scanner: Scanner;
  /** Undefined unless senders may claim for the consumer, by direct handoff or eager start. They check no limit. */
  readonly inbox: Inbox | undefined;
  readonly #options: RegistrationOptions;
  readonly #receiver: Receiver;
  readonly #consumerId: string;
  #entry: RegistryEntry | undefined;
  #localClaims: LocalClaims | undefined;
  #eager: EagerConsumer | undefined;

  constructor(options: RegistrationOptions, session: Session, receiver: Receiver) {
    const { queue, partitions, starts } = options;
    const { layout, limit, tickets, sharedSlots } = queue;
    const consumerId = `${session.id.toString(16)}.${session.nextNumber()}`;
    const batcher = sharedBatcher(queue.sessions.store, session, layout.writers);
    const help = new RosterWriter(batcher, layout, partitions.roster, consumerId);
    const limited = limit && new LimitedClaims(limit, { batcher, layout, partitions, help });
    this.#options = options;
    this.#receiver = receiver;
    this.#consumerId = consumerId;
    this.batcher = batcher;
    this.help = help;
    this.limited = limited;
    this.scanner = new Scanner({
      ...options,
      failureLog: queue.handlers.failureLog,
      limited,
      help,
      batcher,
      layout,
      consumerId,
      tickets,
      sharedSlots,
    });
    if ((limit ?? sharedSlots) === undefined && queue.lastAttempt > 1)
      this.inbox = new Inbox(batcher, layout, consumerId, receiver.accept, starts);
  }

  async open(concurrency: number, weight: number): Promise<void> {
    const { layout, settings } = this.#options.queue;
    if (this.limited === undefined) this.help.onRegistering();
    const names = { batcher: this.batcher, layout, consumerId: this.#consumerId };
    this.#entry = await RegistryEntry.create(names, this.#options.partitions.fleet, { concurrency, weight }, settings);
    this.#onRegistered();
  }

  /** Stops senders from claiming, and waits for their claims in flight. Never rejects. */
  async withdrawOffers(): Promise<void> {
    this.#eager?.close();
    await this.#localClaims?.close();
    await this.inbox?.withdraw();
  }

  /** Call `withdrawOffers` first. */
  async update(concurrency: number, weight: number, throttle: Throttle): Promise<void> {
    await this.#entry?.update(concurrency, weight, this.#options.pause.isLocal, throttle);
    this.#onRegistered();
  }

  /** Never rejects. */
  async close(): Promise<void> {
    await this.withdrawOffers();
    await Promise.all([this.#entry?.remove(), this.help.leave()]);
  }

  #onRegistered(): void {
    const { queue, window, starts, partitions } = this.#options;
    const { layout, description, isEager, sessions } = queue;
    const revisions = this.#entry?.revisions ?? null;
    partitions.wakeAll(sessions.store.clock.now());
    if (isEager !== true || this.inbox === undefined || revisions === null) return;
    const names = { batcher: this.batcher, layout, description, consumerId: this.#consumerId };
    this.#localClaims = new LocalClaims({ ...names, ...revisions, ...this.#receiver, window, starts });
    this.#eager = new EagerConsumer(this.#localClaims, this.#options.eagerConsumers);
  }
}
