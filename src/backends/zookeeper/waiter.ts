/** A contender in a queue of sequential znodes. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { evicted } from "../../client/coordination/errors.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { Connection } from "./connection.ts";
import { Contender } from "./contender.ts";
import { type Entry, storedLimit } from "./layout.ts";
import { type OwnEntry, SHORT_LIST, WaitQueue } from "./wait-queue.ts";
import type { Watch } from "./znodes.ts";

const LAST_SEQUENCE = 2 ** 31 - 1;

export class Waiter extends Contender {
  /** The znode that this one waited for last, if it belongs to the same session. */
  ownBlocker: Entry | undefined;
  #queue: WaitQueue | null = null;
  #entry: OwnEntry | null = null;
  #waitedForOthers = false;

  /** Joins the queue, and returns whether no conflicting znode is ahead. If one is, `watch` fires on its deletion. */
  async isFirst(connection: Connection, watch?: Watch): Promise<boolean> {
    const { session, parent, role } = this.settings;
    const queue = (this.#queue ??= WaitQueue.enter(session, parent, role));
    // A short queue is listed in the same round trip that creates the znode.
    let isCurrent = !this.mayExist && queue.length <= SHORT_LIST;
    const own = this.#entry ?? (await this.#join(connection, queue, isCurrent));
    if (isCurrent) this.#assertPresent(queue.isListed(own));
    // Once another client's znode is deleted, those ahead of it usually are too, so it is not worth trying the next.
    let mayBeStale = this.#waitedForOthers;
    for (;;) {
      // If the parent was recreated, another contender's listing names new znodes that only seem to be ahead.
      if (queue.isDropped(own)) this.#assertPresent(false);
      // Waiting for the session's own znode needs no listing, whatever lies between the two.
      this.ownBlocker = queue.ownBlocker(own);
      const blockers = this.ownBlocker === undefined ? queue.listedBlockers(own) : [];
      const blocker = this.ownBlocker ?? (mayBeStale && !isCurrent ? undefined : blockers.at(-1));
      if (blocker === undefined) {
        if (isCurrent) return true;
        this.#assertPresent(await queue.update(connection, own, blockers));
        isCurrent = true;
        continue;
      }
      this.#waitedForOthers = this.ownBlocker === undefined;
      if (watch === undefined && isCurrent && queue.isListed(blocker)) return false;
      // Under overload, several waiters leave at each handover. Their deletions respond a round trip sooner than a new request.
      const removal = watch && queue.removalOf(blocker);
      if (removal !== undefined) await removal;
      else if (await queue.exists(connection, blocker, watch)) return false;
      mayBeStale ||= this.#waitedForOthers;
      isCurrent = false;
    }
  }

  override async remove(ctx: OperationContext): Promise<void> {
    const removal = super.remove(ctx);
    if (this.#entry !== null) this.#queue?.onRemoval(this.#entry, removal);
    await removal;
    if (this.#entry !== null) this.#queue?.drop(this.#entry.name);
    this.#queue?.leave();
    this.#queue = null;
  }

  async #join(connection: Connection, queue: WaitQueue, withListing: boolean): Promise<OwnEntry> {
    const { parent, role, limit } = this.settings;
    const name = await this.create(connection, withListing ? () => queue.list(connection) : undefined);
    const sequence = Number(name.slice(this.prefix.length));
    if (sequence < 0 || sequence >= LAST_SEQUENCE) {
      // Long-running work retries this error, and needs a new znode once the parent has been deleted.
      await this.delete(connection);
      const message = `znode ${JSON.stringify(parent)} has used up its sequence numbers: delete it when it has no children`;
      throw new QuorateError("RESOURCE_EXHAUSTED", GrpcStatus.resourceExhausted, message);
    }
    this.#entry = { name, role, sequence, limit: storedLimit(limit ?? 0), zxid: this.zxid };
    queue.add(this.#entry);
    return this.#entry;
  }

  #assertPresent(isPresent: boolean): void {
    // Check the session first, so that a znode that expired with it is not reported as evicted.
    this.settings.session.lease.assertHeld();
    if (!isPresent) throw evicted(this.settings.request.description);
  }
}
