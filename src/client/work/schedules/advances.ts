/** Advances schedules without submitting a task. Those of one event-loop iteration share transactions. */
import type { ByteString, KeyValue, RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { asTransfer } from "../../context/admission.ts";
import { comparison, putOp } from "../../kv/requests.ts";
import { isRefusal } from "../../session/errors.ts";

const MAX_WRITES = 100;
const MAX_BYTES = 256 * 1024;

interface Advance extends PromiseWithResolvers<boolean> {
  readonly request: TxnRequest;
}

export class Advances {
  readonly #store: Store;
  #batch: Advance[] = [];
  #bytes = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  /** Returns false, and writes nothing, if the schedule has changed. */
  write({ key, modRevision }: KeyValue, value: ByteString): Promise<boolean> {
    const request = { compare: [comparison(key, { modRevision })], success: [putOp(key, value)], failure: [] };
    const advance = { ...Promise.withResolvers<boolean>(), request };
    const bytes = 2 * key.length + value.length;
    if (this.#batch.length >= MAX_WRITES || this.#bytes + bytes > MAX_BYTES) this.#flush();
    this.#bytes += bytes;
    if (this.#batch.push(advance) === 1) this.#store.clock.soon(() => this.#flush());
    return advance.promise;
  }

  #flush(): void {
    this.#bytes = 0;
    if (this.#batch.length > 0) void this.#send(this.#batch.splice(0));
  }

  async #send(batch: readonly Advance[]): Promise<void> {
    const success = batch.map(({ request }): RequestOp => ({ type: "txn", request }));
    try {
      const { responses } = await this.#store.txn({ compare: [], success, failure: [] }, asTransfer());
      for (const [at, response] of responses.entries())
        batch[at]?.resolve(response.type === "txn" && response.result.succeeded);
    } catch (error) {
      // A refusal suspends a schedule, so it must be that schedule's own.
      for (const advance of batch) {
        if (batch.length > 1 && isRefusal(error)) void this.#send([advance]);
        else advance.reject(error);
      }
    }
  }
}
