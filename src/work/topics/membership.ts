/**
 * A consumer's membership key during one session. If the group or its topic is deleted, the member warns and waits until
 * the group exists again. Creating it here would undo the drop, and deliver every retained message a second time.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { readKeys } from "../../client/kv/multi-read.ts";
import { isCreatedAt, putOp } from "../../client/kv/requests.ts";
import type { SessionSource } from "../../client/session/session.ts";
import type { TxnBatcher } from "../../client/session/txn-batcher.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { ByteString, Compare } from "../../shared/wire/kv.ts";
import type { GroupLayout, TopicLayout } from "./layout.ts";

interface MembershipParts {
  readonly sessions: SessionSource;
  readonly layout: TopicLayout;
  readonly group: GroupLayout;
  readonly description: string;
}

export class Membership {
  readonly #parts: MembershipParts;
  readonly #batcher: TxnBatcher;
  readonly #key: ByteString;
  /** The revision that created the key. */
  #joinedAt = 0;
  #hasWarned = false;

  constructor(parts: MembershipParts, batcher: TxnBatcher, id: ByteString) {
    this.#parts = parts;
    this.#batcher = batcher;
    this.#key = parts.group.member(id);
  }

  /** Holds while the key exists. */
  get condition(): Compare {
    return isCreatedAt(this.#key, this.#joinedAt);
  }

  async join(compare: readonly Compare[] = []): Promise<void> {
    const success = [putOp(this.#key, "", this.#batcher.session.id)];
    const { succeeded, revision } = await this.#batcher.add({ request: { compare, success, failure: [] } });
    if (!succeeded) return;
    this.#joinedAt = revision;
    this.#hasWarned = false;
  }

  /** Called, at every poll, while the members at `revision` do not include this one. */
  async onMissing(revision: number, ctx: OperationContext): Promise<void> {
    if (revision < this.#joinedAt) return;
    const { sessions, layout, group, description } = this.#parts;
    // A topic that was created again may have another number of partitions.
    const [last, beyond] = [group.position(layout.partitions - 1), group.position(layout.partitions)];
    // The next poll repeats a failed read. An error would restart the consumer, which creates the group.
    const found = await readKeys(sessions.store, [this.#key, last, beyond], ctx).catch(() => null);
    if (found === null || found.has(this.#key)) return;
    const position = found.get(last);
    if (position !== undefined && !found.has(beyond))
      return await this.join([isCreatedAt(last, position.createRevision)]);
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    logOf(sessions.store.clock).warn(
      `${description} was dropped, or its topic deleted, while this member was running. ` +
        `The member receives nothing until the group exists again with ${layout.partitions} partitions; ` +
        "stop it, or start a new member",
      "QUORATE_GROUP_DROPPED",
    );
  }

  async leave(): Promise<void> {
    await this.#batcher.discard(this.#key, this.#joinedAt);
  }
}
