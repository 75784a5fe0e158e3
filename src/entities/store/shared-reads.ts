/**
 * Combines a client's reads of one entity type into few linearizable requests. Each also reads the keys of the whole type.
 * Types share no request, so that a role's missing permission fails only its own type.
 */
import type { Store } from "../../client/connection/store.ts";
import { getOp, rangeAt } from "../../client/kv/requests.ts";
import { MAX_TXN_OPS } from "../../client/session/combine-writes.ts";
import type { ByteString, KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import type { EntityKeys } from "./keys.ts";

const MAX_IN_FLIGHT = 2;

/** What the keys of the whole type say. */
export interface TypeMarks {
  /** Whether the layout key exists. */
  readonly isSpread: boolean;
  readonly format: ByteString | undefined;
}

export interface Found extends TypeMarks {
  /** One list for each operation. */
  readonly kvs: readonly (readonly KeyValue[])[];
  readonly revision: number;
}

interface Part {
  readonly ops: readonly RequestOp[];
  readonly resolve: (found: Found) => void;
  readonly reject: (error: unknown) => void;
}

export class SharedReads {
  readonly #store: Store;
  readonly #keys: EntityKeys;
  readonly #waiting: Part[] = [];
  #inFlight = 0;

  constructor(store: Store, keys: EntityKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /** The request is sent after this call, so its result is not stale. */
  read(ops: readonly RequestOp[]): Promise<Found> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ ops, resolve, reject }) === 1) this.#store.clock.afterEvent(() => this.#flush());
    });
  }

  #flush(): void {
    while (this.#inFlight < MAX_IN_FLIGHT && this.#waiting.length > 0) void this.#send();
  }

  async #send(): Promise<void> {
    const keys = this.#keys;
    const success = [getOp(keys.format), getOp(keys.layout)];
    let count = 0;
    for (const { ops } of this.#waiting) {
      if (count > 0 && success.length + ops.length > MAX_TXN_OPS) break;
      success.push(...ops);
      count += 1;
    }
    const parts = this.#waiting.splice(0, count);
    this.#inFlight += 1;
    try {
      const { responses, header } = await this.#store.txn({ compare: [], success, failure: [] });
      let at = 0;
      const next = (): readonly KeyValue[] => rangeAt(responses, at++).kvs;
      const [format, isSpread] = [next()[0]?.value, next().length > 0];
      for (const { ops, resolve } of parts)
        resolve({ kvs: ops.map(next), revision: header.revision, format, isSpread });
    } catch (error) {
      for (const { reject } of parts) reject(error);
    }
    this.#inFlight -= 1;
    this.#flush();
  }
}
