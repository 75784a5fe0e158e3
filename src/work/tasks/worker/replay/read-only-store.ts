/** A view of a store through which nothing can be written. It has no `databaseServer`, whose inbox writes by itself. */

import type { Store, StoreState } from "../../../../client/connection/store.ts";
import type { Clock, Random } from "../../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import type { RangeRequest, RequestOp, TxnRequest } from "../../../../shared/wire/kv.ts";

/** A request that a replay does not send. */
export class RefusedInReplay extends QuorateError {
  constructor(action: string) {
    const message = `the client of a replay cannot ${action}: make that call inside a step`;
    super("PERMISSION_DENIED", GrpcStatus.permissionDenied, message);
  }
}

export class ReadOnlyStore implements Store {
  readonly clock: Clock;
  readonly random: Random;
  state: StoreState = { is: "connected", endpoint: "replay" };
  lastRefusal: RefusedInReplay | undefined;
  readonly #source: Store | null;
  readonly #revision: number;

  /**
   * @param source without one, reads are refused too
   * @param revision at which ranges are read; default: the latest
   */
  constructor({ clock, random }: Pick<Store, "clock" | "random">, source: Store | null, revision = 0) {
    this.clock = clock;
    this.random = random;
    this.#source = source;
    this.#revision = revision;
  }

  readonly range: Store["range"] = async (request, options) => await this.#reader.range(this.#pin(request), options);
  readonly txn: Store["txn"] = async (request, options) => {
    const reads = this.#readsOf(request);
    return await this.#reader.txn(reads, options);
  };
  readonly leaseState: Store["leaseState"] = async (...args) => await this.#reader.leaseState(...args);
  readonly watch: Store["watch"] = (request, options) => this.#reader.watch(request, options);

  readonly put: Store["put"] = async () => this.#refuse("write");
  readonly deleteRange: Store["deleteRange"] = async () => this.#refuse("write");
  readonly compact: Store["compact"] = async () => this.#refuse("compact the store");
  readonly grantLease: Store["grantLease"] = async () => this.#refuse("write or take a lock");
  readonly revokeLease: Store["revokeLease"] = async () => this.#refuse("revoke a lease");
  readonly keepLeaseAlive: Store["keepLeaseAlive"] = async () => this.#refuse("renew a lease");

  async *states(): AsyncIterable<StoreState> {
    yield this.state;
  }

  /** Leaves the source open. */
  async close(): Promise<void> {
    this.state = { is: "closed", error: null };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #reader(): Store {
    return this.#source ?? this.#refuse("reach a store");
  }

  #pin(request: RangeRequest): RangeRequest {
    return { ...request, revision: request.revision || this.#revision };
  }

  #readsOf({ compare, success, failure }: TxnRequest): TxnRequest {
    const readOf = (op: RequestOp): RequestOp => {
      if (op.type === "range") return { ...op, request: this.#pin(op.request) };
      return op.type === "txn" ? { ...op, request: this.#readsOf(op.request) } : this.#refuse("write");
    };
    return { compare, success: success.map(readOf), failure: failure.map(readOf) };
  }

  #refuse(action: string): never {
    this.lastRefusal = new RefusedInReplay(action);
    throw this.lastRefusal;
  }
}
