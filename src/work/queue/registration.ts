/** The parts of a consumer that last for one session: its keys in the registry, and its ways to get claims. */
import type { Session } from "../../client/session/session.ts";
import { sharedBatcher, type TxnBatcher } from "../../client/session/txn-batcher.ts";
import type { Throttle } from "../handlers/outages/throttle.ts";
import type { Starts } from "../handlers/starts.ts";
import { LimitedClaims } from "./claims/limited-claims.ts";
import type { Rotation } from "./claims/rotation.ts";
import { Scanner } from "./claims/scanner.ts";
import type { ConsumerParts } from "./delivery/consumer-options.ts";
import type { PrefetchWindow } from "./delivery/prefetch-window.ts";
import { EagerConsumer, type EagerConsumerOptions } from "./eager/eager-consumer.ts";
import type { Partitions } from "./fleet/partitions.ts";
import { RegistryEntry, settingsSuffix } from "./fleet/registry-entry.ts";
import { RosterWriter } from "./fleet/roster-writer.ts";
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

type Receiver = Pick<EagerConsumerOptions, "idle" | "accept">;

export class Registration {
  readonly batcher: TxnBatcher;
  readonly help: RosterWriter;
  readonly limited: LimitedClaims | undefined;
  readonly scanner: Scanner;
  readonly #options: RegistrationOptions;
  readonly #receiver: Receiver;
  readonly #consumerId: string;
  #entry: RegistryEntry | undefined;
  #eager: EagerConsumer | undefined;

  constructor(options: RegistrationOptions, session: Session, receiver: Receiver) {
    const { queue, partitions } = options;
    const { layout, limit, tickets, sharedSlots } = queue;
    const suffix = queue.settings === undefined ? "" : settingsSuffix(queue.settings.encoded);
    const consumerId = `${session.id.toString(16)}.${session.nextNumber()}${suffix}`;
    const batcher = sharedBatcher(queue.sessions.store, session, layout.writers);
    // A queue's consumer is full whenever it has prefetched enough, and tickets have their own ranking.
    const usesPasses = queue.settings !== undefined && tickets === undefined;
    const help = new RosterWriter(batcher, layout, partitions, consumerId, usesPasses);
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
  }

  async open(concurrency: number, weight: number): Promise<void> {
    const { layout, settings } = this.#options.queue;
    const names = { batcher: this.batcher, layout, consumerId: this.#consumerId };
    const creating = RegistryEntry.create(names, this.#options.partitions.fleet, { concurrency, weight }, settings);
    if (this.limited === undefined) this.help.onRegistering();
    this.#entry = await creating;
    this.#onRegistered();
  }

  /** Takes no more eager starts, and waits for those in flight. Never rejects. */
  async stopEagerStarts(): Promise<void> {
    await this.#eager?.close();
  }

  /** Call `stopEagerStarts` first. */
  async update(concurrency: number, weight: number, throttle: Throttle): Promise<void> {
    await this.#entry?.update(concurrency, weight, this.#options.pause.isLocal, throttle);
    this.#onRegistered();
  }

  /** Never rejects. */
  async close(): Promise<void> {
    await this.stopEagerStarts();
    await Promise.all([this.#entry?.remove(), this.help.leave()]);
  }

  #onRegistered(): void {
    const { queue, window, starts, partitions } = this.#options;
    const { layout, description, eagerStarts, limit, sharedSlots, lastAttempt, sessions } = queue;
    const revisions = this.#entry?.revisions ?? null;
    partitions.wakeAll(sessions.store.clock.now());
    // An eager start checks no limit.
    if ((limit ?? sharedSlots) !== undefined) return;
    if (eagerStarts === undefined || lastAttempt <= 1 || revisions === null) return;
    const names = { batcher: this.batcher, layout, description, consumerId: this.#consumerId };
    const options = { ...names, ...revisions, ...this.#receiver, window, starts, takesAll: eagerStarts === "all" };
    this.#eager = new EagerConsumer(options, this.#options.eagerConsumers);
  }
}
