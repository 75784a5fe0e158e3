/**
 * Writes and removes a consumer's two keys in the worker registry (`../../handlers/worker-registry.ts`). A paused or unavailable consumer has
 * no `u/` key, so the other consumers, of any release, take over its partitions.
 */

import { BACKGROUND_CALLER } from "../../../client/context/caller.ts";
import { getPrefixOp, resultsOf } from "../../../client/kv/multi-read.ts";
import { comparison, deleteOp, prefixEnd, putOp } from "../../../client/kv/requests.ts";
import { murmur3 } from "../../../client/placement/murmur3.ts";
import { MAX_WEIGHT } from "../../../client/placement/placement.ts";
import type { TxnBatcher } from "../../../client/session/txn-batcher.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Throttle } from "../../handlers/outages/throttle.ts";
import { encodeRegistration } from "../../handlers/worker-registry.ts";
import { formatGuard } from "../store/format-version.ts";
import type { Layout } from "../store/layout.ts";
import type { FleetView } from "./fleet-view.ts";

export interface RegistryEntryOptions {
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly consumerId: ByteString;
  /** The revision that created both keys. */
  readonly registeredAt: number;
  /** In Unix milliseconds. */
  readonly startedAt: number;
  readonly settings: string | undefined;
}

/** The settings that a task worker registers with. */
export interface AnnouncedSettings {
  readonly encoded: string;
  /** Whether they also become the type's record, if it has no other worker. */
  readonly offersRecord: boolean;
}

/** Ends a task worker's ID, so that a peer with the same settings need not read its registration. */
export function settingsSuffix(encoded: string): ByteString {
  return `.s${(murmur3(encoded, 0) >>> 0).toString(36)}`;
}

export class RegistryEntry {
  readonly #options: RegistryEntryOptions;
  /** The create and modification revisions of the `u/` key, or null while it is absent. */
  revisions: { readonly registeredAt: number; readonly modifiedAt: number } | null;

  /** Creates the keys, and tells `fleet` of the other consumers. */
  static async create(
    { batcher, layout, consumerId }: Pick<RegistryEntryOptions, "batcher" | "layout" | "consumerId">,
    fleet: FleetView,
    { concurrency, weight }: { readonly concurrency: number; readonly weight: number },
    announced: AnnouncedSettings | undefined,
  ): Promise<RegistryEntry> {
    const { store, id } = batcher.session;
    const [startedAt, settings] = [Math.floor(store.clock.wallClock()), announced?.encoded];
    const write = { guard: formatGuard(layout), caller: BACKGROUND_CALLER };
    if (announced?.offersRecord) {
      const compare = [comparison(layout.registrations, { createRevision: 0 }, "=", prefixEnd(layout.registrations))];
      const request = { compare, success: [putOp(layout.settings, announced.encoded)], failure: [] };
      // This shares the registration's transaction. If it fails, `../../tasks/worker/services/settings-keeper.ts` writes the record.
      batcher.add({ ...write, request }).catch(() => undefined);
    }
    const consumers = getPrefixOp(layout.consumers);
    const success = [
      putOp(layout.consumer(consumerId), `${weight}`, id),
      putOp(layout.registration(consumerId), encodeRegistration(store, concurrency, { settings }), id),
      consumers,
    ];
    const { responses, revision } = await batcher.add({ ...write, request: { compare: [], success, failure: [] } });
    fleet.onRegistered(
      consumerId,
      responses === null ? undefined : resultsOf(consumers, responses.slice(-1)).kvs,
      revision,
    );
    return new RegistryEntry({ batcher, layout, consumerId, registeredAt: revision, startedAt, settings });
  }

  private constructor(options: RegistryEntryOptions) {
    this.#options = options;
    this.revisions = { registeredAt: options.registeredAt, modifiedAt: options.registeredAt };
  }

  async update(
    concurrency: number,
    weight: number,
    paused: boolean,
    { ownsPartitions, outage }: Throttle,
  ): Promise<void> {
    const isWithdrawn = paused || !ownsPartitions;
    const { batcher, layout, consumerId, startedAt, settings } = this.#options;
    const { store, id } = batcher.session;
    const key = layout.consumer(consumerId);
    const registration = encodeRegistration(store, concurrency, {
      startedAt,
      settings,
      ...(paused && { paused }),
      ...(outage && { unavailable: outage }),
    });
    const success = [
      isWithdrawn ? deleteOp(key) : putOp(key, `${Math.min(weight, MAX_WEIGHT)}`, id),
      putOp(layout.registration(consumerId), registration, id),
    ];
    const { revision } = await batcher.add({ request: { compare: [], success, failure: [] } });
    this.revisions = isWithdrawn
      ? null
      : { registeredAt: this.revisions?.registeredAt ?? revision, modifiedAt: revision };
  }

  /** Never rejects. */
  remove(): Promise<unknown> {
    const { batcher, layout, consumerId, registeredAt } = this.#options;
    return Promise.all([
      batcher.discard(layout.consumer(consumerId), this.revisions?.registeredAt ?? registeredAt),
      batcher.discard(layout.registration(consumerId), registeredAt),
    ]);
  }
}
