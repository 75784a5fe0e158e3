/**
 * Updates and removes a consumer's two keys in the worker registry (`../../workers.ts`). A paused or unavailable consumer has
 * no `u/` key, so the other consumers, of any release, take over its partitions.
 */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { deleteOp, putOp } from "../../../kv/requests.ts";
import { MAX_WEIGHT } from "../../../placement/placement.ts";
import type { TxnBatcher } from "../../../session/txn-batcher.ts";
import type { Throttle } from "../../outage/throttle.ts";
import { encodeRegistration } from "../../workers.ts";
import type { Layout } from "../store/layout.ts";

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

export class RegistryEntry {
  readonly #options: RegistryEntryOptions;
  /** The create and modification revisions of the `u/` key, or null while it is absent. */
  revisions: { readonly registeredAt: number; readonly modifiedAt: number } | null;

  constructor(options: RegistryEntryOptions) {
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
