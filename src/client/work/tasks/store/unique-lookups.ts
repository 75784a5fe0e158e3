/**
 * Reads the markers of unique keys, and the keys of their tasks. Concurrent lookups share requests and resolve in order.
 * A lookup never joins a request that was sent before it, which could show a running task as waiting.
 */
import { currentTrace } from "../../../../shared/tracing/context.ts";
import type { InTrace } from "../../../../shared/tracing/in-trace.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { readKeys } from "../../../kv/multi-read.ts";
import { patiently } from "../../../session/preliminary-request.ts";
import { decodeMarker, holderKeys } from "../state/unique-marker.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Each takes up to five reads, and etcd allows 128 operations in a transaction. */
const LOOKUPS_PER_READ = 25;

type Found = ReadonlyMap<ByteString, KeyValue>;

interface Lookup {
  readonly markerKey: ByteString;
  readonly id: string | undefined;
  readonly ctx: OperationContext;
  readonly inTrace: InTrace;
  readonly resolve: (found: Found) => void;
  readonly reject: (error: unknown) => void;
}

export class UniqueLookups {
  readonly #typeContext: TaskTypeContext;
  readonly #waiting: Lookup[] = [];
  #isReading = false;

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
  }

  /** Returns the marker, its `holderKeys` and the record of the task `id`, as far as they exist. */
  read(markerKey: ByteString, id: string | undefined, ctx: OperationContext): Promise<Found> {
    const { promise, resolve, reject } = Promise.withResolvers<Found>();
    this.#waiting.push({ markerKey, id, ctx, inTrace: currentTrace(), resolve, reject });
    if (!this.#isReading) void this.#readAll();
    return ctx.race(promise);
  }

  async #readAll(): Promise<void> {
    this.#isReading = true;
    while (this.#waiting.length > 0) {
      const batch = this.#waiting.splice(0, LOOKUPS_PER_READ).filter(({ ctx }) => !ctx.isDone);
      const [first, ...others] = batch;
      if (first === undefined) continue;
      try {
        const read = (): Promise<Found> => this.#readBatch(batch, first.ctx);
        const found = await first.inTrace(() => patiently(this.#typeContext.store, first.ctx, read));
        for (const { resolve } of batch) resolve(found);
      } catch (error) {
        // The requests had the first caller's timeout and signal.
        first.reject(error);
        this.#waiting.unshift(...others);
      }
    }
    this.#isReading = false;
  }

  async #readBatch(batch: readonly Lookup[], ctx: OperationContext): Promise<Found> {
    const { store, keys } = this.#typeContext;
    const markers = await readKeys(store, [...new Set(batch.map(({ markerKey }) => markerKey))], ctx);
    const holders = [...markers.values()].flatMap((kv) => decodeMarker(kv) ?? []);
    const reads = [
      ...holders.flatMap((marker) => holderKeys(this.#typeContext, marker)),
      ...batch.flatMap(({ id }) => (id === undefined ? [] : [keys.record(id)])),
    ];
    return reads.length === 0 ? markers : new Map([...markers, ...(await readKeys(store, reads, ctx))]);
  }
}
