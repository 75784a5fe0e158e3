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

  /**
   * The request is sent after this call, so its result is not stale.
   * @param ops those for a single key have no options
   */
  read(ops: readonly RequestOp[]): Promise<Found> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ ops, resolve, reject }) === 1) this.#store.clock.soon(() => this.#flush());
    });
  }

  #flush(): void {
    while (this.#inFlight < MAX_IN_FLIGHT && this.#waiting.length > 0) void this.#send();
  }

  async #send(): Promise<void> {
    const keys = this.#keys;
    const success = [getOp(keys.format), getOp(keys.layout)];
    const positions = new Map<ByteString, number>();
    // The callers of a busy key share one copy of its value.
    const positionOf = (op: RequestOp): number => {
      if (op.type !== "range" || op.request.rangeEnd !== "") return success.push(op) - 1;
      const position = positions.get(op.request.key) ?? success.push(op) - 1;
      positions.set(op.request.key, position);
      return position;
    };
    const wanted: number[][] = [];
    for (const { ops } of this.#waiting) {
      if (wanted.length > 0 && success.length + ops.length > MAX_TXN_OPS) break;
      wanted.push(ops.map(positionOf));
    }
    const parts = this.#waiting.splice(0, wanted.length);
    this.#inFlight += 1;
    try {
      const { responses, header } = await this.#store.txn({ compare: [], success, failure: [] });
      const kvsAt = (at: number): readonly KeyValue[] => rangeAt(responses, at).kvs;
      const [format, isSpread] = [kvsAt(0)[0]?.value, kvsAt(1).length > 0];
      for (const [at, { resolve }] of parts.entries())
        resolve({ kvs: wanted[at]?.map(kvsAt) ?? [], revision: header.revision, format, isSpread });
    } catch (error) {
      for (const { reject } of parts) reject(error);
    }
    this.#inFlight -= 1;
    this.#flush();
  }
}
