/**
 * Writes and removes a consumer's two keys in the worker registry (`../../handlers/worker-registry.ts`). A paused or unavailable consumer has
 * no `u/` key, so the other consumers, of any release, take over its partitions.
 */

import { BACKGROUND_CALLER } from "../../../client/context/caller.ts";
import { getPrefixOp, opsOf, resultsOf } from "../../../client/kv/multi-read.ts";
import { comparison, deleteOp, getOp, prefixEnd, putOp } from "../../../client/kv/requests.ts";
import { murmur3 } from "../../../client/placement/murmur3.ts";
import { MAX_WEIGHT } from "../../../client/placement/placement.ts";
import type { TxnBatcher } from "../../../client/session/txn-batcher.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Throttle } from "../../handlers/outages/throttle.ts";
import { encodeRegistration } from "../../handlers/worker-registry.ts";
import { formatGuard } from "../../storage/format-version.ts";
import type { Layout } from "../../storage/layout.ts";
import type { FleetView, Registry } from "./fleet-view.ts";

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

  /** Creates the keys, and tells `fleet` what the same transaction has read. */
  static async create(
    { batcher, layout, consumerId }: Pick<RegistryEntryOptions, "batcher" | "layout" | "consumerId">,
    fleet: FleetView,
    { concurrency, weight }: { readonly concurrency: number; readonly weight: number },
    announced: AnnouncedSettings | undefined,
  ): Promise<RegistryEntry> {
    const { store, id } = batcher.session;
    const [startedAt, settings] = [Math.floor(store.clock.wallClock()), announced?.encoded];
    const write = { guard: formatGuard(layout), caller: BACKGROUND_CALLER };
    let registry: Registry | undefined;
    if (announced?.offersRecord) {
      const reads = { record: getOp(layout.settings), workers: getPrefixOp(layout.registrations, { keysOnly: true }) };
      const compare = [comparison(layout.registrations, { createRevision: 0 }, "=", prefixEnd(layout.registrations))];
      const request = {
        compare,
        success: [putOp(layout.settings, announced.encoded), ...opsOf(reads)],
        failure: opsOf(reads),
      };
      // This shares the registration's transaction. If it fails, `../../tasks/worker/services/settings-keeper.ts` writes the record.
      batcher.add({ ...write, request }).then(
        ({ responses, revision }) => {
          if (responses === null) return;
          const { record, workers } = resultsOf(reads, responses.slice(-2));
          registry = { record: record.kvs[0], keys: workers.kvs.map(({ key }) => key), revision };
        },
        () => undefined,
      );
    }
    const reads = {
      consumers: getPrefixOp(layout.consumers),
      controlKeys: getOp(layout.roster, { rangeEnd: prefixEnd(layout.wakes) }),
    };
    const success = [
      putOp(layout.consumer(consumerId), `${weight}`, id),
      putOp(layout.registration(consumerId), encodeRegistration(store, concurrency, { settings }), id),
      ...opsOf(reads),
    ];
    const { responses, revision } = await batcher.add({ ...write, request: { compare: [], success, failure: [] } });
    const found = responses && resultsOf(reads, responses.slice(-2));
    // The same transaction may have registered another consumer after these reads, so watches must report it too.
    const seen = found && {
      consumers: found.consumers.kvs,
      controlKeys: found.controlKeys.kvs,
      revision: revision - 1,
    };
    fleet.onRegistered(consumerId, seen === null ? undefined : { ...seen, registry });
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
