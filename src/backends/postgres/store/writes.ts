/** Sends each write to the cheapest procedure that can run it: routed, shared, fast or general. */

import type { Reply } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import type { TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import type { Database, Send, Statement } from "../connection/database.ts";
import { hintOf } from "./hints.ts";
import type { ContendedLocks } from "./lock-hints.ts";
import type { OldSnapshots } from "./old-snapshots.ts";
import { planOf } from "./plan.ts";
import type { Poller } from "./poller.ts";
import { txnResult } from "./results.ts";
import { writeRouted } from "./routed-writes.ts";
import type { Routing } from "./routing.ts";
import { SharedWrites, type Write, writeOf } from "./shared-writes.ts";
import { smallWriteOf, writeSmall } from "./small-write.ts";
import { isRoutable, WritePolicy } from "./write-policy.ts";

const WRITE: Statement = { name: "write", isProcedure: true, isWrite: true };

interface StoreParts {
  readonly database: Database;
  readonly clock: Clock;
  readonly routing: Routing;
  readonly poller: Poller;
}

export class Writes {
  readonly #store: StoreParts;
  readonly #oldSnapshots: OldSnapshots;
  readonly #contended: ContendedLocks;
  readonly #shared: SharedWrites;
  readonly #policy = new WritePolicy();

  constructor(store: StoreParts, oldSnapshots: OldSnapshots, contended: ContendedLocks) {
    this.#contended = contended;
    this.#store = store;
    this.#oldSnapshots = oldSnapshots;
    this.#shared = new SharedWrites(store.database, store.clock);
  }

  /** Returns a function that sends the request. It may be called again after a guard has refused the write. */
  prepare(request: TxnRequest): (ctx: OperationContext) => Promise<Reply<TxnResult>> {
    const { database, routing, poller } = this.#store;
    const operations = operationsIn(request);
    const mayRoute = this.#policy.admits(operations);
    let fitsSmall = true;
    let pending: Write | undefined;
    const sendAlone = async (write: Write, send: Send, ctx: OperationContext): Promise<Reply<TxnResult>> => {
      const flat = fitsSmall ? smallWriteOf(request, poller.version) : null;
      if (flat !== null) {
        const reply = await writeSmall(send, poller.version, flat, write.hint);
        this.#oldSnapshots.onWrite(request.success.length);
        if (reply !== null) return reply;
        fitsSmall = write.isInFlight = false;
        ctx.throwIfDone();
      }
      const plan = planOf(request, true);
      const { header, body } = await send({ ...WRITE, hint: write.hint }, plan.parameters);
      this.#oldSnapshots.onWrite(plan.operations.length);
      return { ...txnResult(plan, body, header.revision), header };
    };
    return async (ctx) => {
      if (mayRoute && routing.isOn && isRoutable(request)) {
        const reply = await writeRouted(database, routing, request, ctx);
        this.#oldSnapshots.onWrite(operations);
        if (reply !== null) return reply;
      }
      const write = (pending ??= writeOf(request, hintOf(request, this.#contended), poller.version));
      const reply = await this.#shared.write(write, ctx, (send) => sendAlone(write, send, ctx));
      if (!write.isAlone) this.#oldSnapshots.onWrite(operations);
      return reply;
    };
  }
}

/** Counts the operations of the success branches. */
function operationsIn({ success }: TxnRequest): number {
  return success.reduce((sum, op) => sum + (op.type === "txn" ? operationsIn(op.request) : 1), 0);
}
