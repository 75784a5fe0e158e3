/**
 * Makes a client's writes return an error although they were applied, as can happen on etcd. Quorate's own members
 * never return NOSPACE for a write that they applied, so the fault is injected between the client's store and its
 * channels.
 */

import { CallFailure, type Channel, type ChannelCall, type Dialler } from "../../../client/connection/channel.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { pick } from "../plan/pick.ts";
import { LateRequests } from "./late-requests.ts";

/** Errors that etcd may return for any write that it has applied. */
const AFTER_APPLY = [etcdErrors.timeout, etcdErrors.serverStopped, etcdErrors.requestCanceled];
/** The fraction of injected errors that are NOSPACE, for writes that need space. */
const NO_SPACE_SHARE = 0.8;

export class WriteErrors {
  /** The fraction of applied writes that return an error. */
  share = 0;
  /**
   * Set to true to simulate an exceeded quota. Every write that needs space (a put, a lease grant, or a transaction
   * with a put) then fails with NOSPACE. Writes that are already in flight are still applied, and later ones are not.
   */
  full = false;
  /**
   * Decides whether to drop the request or the response of a transaction that contains a put. If it returns true, the
   * client gets a timeout error.
   */
  drops: ((request: TxnRequest, part: "request" | "response") => boolean) | null = null;
  readonly late: LateRequests;
  readonly #random: SeededRandom;

  constructor(random: SeededRandom) {
    this.#random = random;
    this.late = new LateRequests(random);
  }

  wrap(dialler: Dialler): Dialler {
    return {
      ...dialler,
      dial: async (timeoutMs, signal) => {
        const channel = await dialler.dial(timeoutMs, signal);
        return {
          endpoint: channel.endpoint,
          call: (method, request, call) => this.#call(channel, method, request, call),
          open: (method, events, metadata) => channel.open(method, events, metadata),
          onLost: (handle) => channel.onLost(handle),
          close: () => channel.close(),
        };
      },
    };
  }

  async #call<Request, Response>(
    channel: Channel,
    method: methods.Method<Request, Response>,
    request: Request,
    call: ChannelCall,
  ): Promise<Response> {
    const { path } = method;
    const has = (type: RequestOp["type"]): boolean =>
      path === methods.txn.path && contains(request as TxnRequest, type);
    const needsSpace = path === methods.put.path || path === methods.leaseGrant.path || has("put");
    if (needsSpace && this.full) {
      // Send an empty transaction, so that the injected rejection takes a round trip as a real one would.
      await channel.call(methods.txn, { compare: [], success: [], failure: [] }, call);
      throw responseFailure(etcdErrors.noSpace);
    }
    if (has("put") && this.drops?.(request as TxnRequest, "request") === true)
      throw responseFailure(etcdErrors.timeout);
    const deletes = path === methods.deleteRange.path || path === methods.leaseRevoke.path || has("deleteRange");
    const writes = needsSpace || deletes;
    if (writes && this.late.delays(method, request, call)) throw responseFailure(etcdErrors.timeout);
    if (writes) this.late.deliver(channel, "before a write");
    const response = await channel.call(method, request, call);
    if (writes) this.late.deliver(channel, "after a write");
    if (has("put") && this.drops?.(request as TxnRequest, "response") === true)
      throw responseFailure(etcdErrors.timeout);
    if (needsSpace && this.full) throw responseFailure(etcdErrors.noSpace);
    if (!writes || !this.#random.bernoulli(this.share)) return response;
    throw responseFailure(
      needsSpace && this.#random.bernoulli(NO_SPACE_SHARE) ? etcdErrors.noSpace : pick(this.#random, AFTER_APPLY),
    );
  }
}

function responseFailure(make: typeof etcdErrors.noSpace): CallFailure {
  const { status, message } = make();
  return CallFailure.answered(status, message);
}

function contains({ success, failure }: TxnRequest, type: RequestOp["type"]): boolean {
  return [...success, ...failure].some((op) => op.type === type || (op.type === "txn" && contains(op.request, type)));
}
