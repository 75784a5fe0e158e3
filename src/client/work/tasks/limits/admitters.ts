/**
 * Ranks the workers of a type for admission. In a large fleet, a few admitters share all keys, and the other workers are
 * in reserve. Beside a worker from before version 0.5, every worker admits, because that one ranks them by key. Does no I/O.
 */
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { murmur3 } from "../../../placement/murmur3.ts";
import type { Layout } from "../../queue/store/layout.ts";
import { decodeRegistration } from "../../workers.ts";

export const ADMITTERS = 4;
/** The polls of the reserve detect that all admitters have failed, so a smaller one would take too long. */
const MIN_RESERVE = 4;

interface RankedConsumer {
  consumerId(): ByteString;
  rankFor(key: string): number;
}

export class Admitters {
  /** Called when a worker has joined or left. */
  onChange: (() => void) | undefined;
  readonly #layout: Layout;
  readonly #consumer: RankedConsumer;
  /** A hash for each consumer ID. It includes the type, so that the same processes do not admit for all types. */
  readonly #scores = new Map<ByteString, number>();
  #outdated = new Set<ByteString>();
  #position: { readonly id: ByteString; readonly index: number } | undefined;

  constructor(layout: Layout, consumer: RankedConsumer) {
    this.#layout = layout;
    this.#consumer = consumer;
  }

  get fleetSize(): number {
    return this.#scores.size;
  }

  get isInReserve(): boolean {
    return this.#hasReserve && this.#index >= ADMITTERS;
  }

  rankFor(limitKey: ByteString): number {
    if (!this.#hasReserve) return this.#consumer.rankFor(limitKey);
    return this.isInReserve ? this.#index : (this.#index + murmur3(limitKey, 0)) % ADMITTERS;
  }

  /** Called when a consumer's key is written or deleted. */
  onConsumer(key: ByteString, exists: boolean): void {
    const id = key.slice(this.#layout.consumers.length);
    if (exists) this.#scores.set(id, murmur3(key, 0));
    else for (const each of [this.#scores, this.#outdated]) each.delete(id);
    this.#onChanged();
  }

  /** Called with the registry after a worker has joined. */
  onRegistry(consumers: readonly KeyValue[], registrations: readonly KeyValue[]): void {
    const layout = this.#layout;
    const byKey = new Map(registrations.map((kv) => [kv.key, kv]));
    const isOutdated = (id: ByteString): boolean =>
      this.#scores.has(id) && decodeRegistration(byKey.get(layout.registration(id))).settings === undefined;
    this.#outdated = new Set(consumers.map(({ key }) => key.slice(layout.consumers.length)).filter(isOutdated));
    this.#onChanged();
  }

  /** Forgets the consumers, before they are read again. */
  reset(): void {
    this.#scores.clear();
    this.#onChanged();
  }

  #onChanged(): void {
    this.#position = undefined;
    this.onChange?.();
  }

  get #hasReserve(): boolean {
    return this.#scores.size >= ADMITTERS + MIN_RESERVE && this.#outdated.size === 0;
  }

  /** A worker that is paused or not registered comes last. */
  get #index(): number {
    const id = this.#consumer.consumerId();
    if (this.#position?.id !== id) {
      const own = this.#scores.get(id) ?? Number.POSITIVE_INFINITY;
      this.#position = { id, index: [...this.#scores.values()].filter((score) => score < own).length };
    }
    return this.#position.index;
  }
}
