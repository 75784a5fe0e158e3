/**
 * Extracts from the reference history the puts that clients committed as part of queue and task operations, and the
 * keys with which consumers claimed messages.
 */

import type { ByteString } from "../../../../shared/wire/kv.ts";
import { messageIdOf } from "../../../../work/storage/layout.ts";
import type { EventTime, ReferenceHistory } from "../../history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import type { DeliveryRecord } from "../../work/history.ts";

/** A committed put. */
export interface Put {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly revision: number;
  readonly timestamp: EventTime;
}

/** Returns all puts of keys under `prefix`, in commit order. */
export function putsUnder({ changes }: ReferenceHistory, prefix: ByteString): Put[] {
  return changes.flatMap(({ revision, events, committed: timestamp }) =>
    events
      .filter(({ type, kv }) => type === "put" && kv.key.startsWith(prefix))
      .map(({ kv: { key, value } }) => ({ key, value, revision, timestamp })),
  );
}

/** The holder whose writes are checked: its message ID, message group and fencing token. */
export type Holder = Pick<DeliveryRecord, "token" | "key" | "fence">;

/** The claims of one queue and their lifetimes. */
export class Claims {
  readonly #claims: readonly KeyLifetime[];
  /** The revisions at which each attempt started, by message ID. */
  readonly #attemptRevisions: ReadonlyMap<ByteString, readonly number[]>;

  /** @param prefix the queue's key prefix, such as `queue/mail//` or `task/job//` */
  constructor(reference: ReferenceHistory, prefix: ByteString) {
    this.#claims = lifetimesUnder(reference, `${prefix}c/`);
    const attemptRevisions = new Map<ByteString, number[]>();
    for (const { key, revision } of putsUnder(reference, `${prefix}a/`)) {
      const token = messageIdOf(key);
      attemptRevisions.set(token, [...(attemptRevisions.get(token) ?? []), revision]);
    }
    this.#attemptRevisions = attemptRevisions;
  }

  /** Returns why the holder was not entitled to write at `revision`, or null if it was. */
  checkWrite({ token, key, fence }: Holder, revision: number): string | null {
    const end = key === null ? `/${token}` : `/@${key}`;
    const claim = this.#claims.findLast(
      (candidate) => candidate.key.endsWith(end) && candidate.created.revision <= fence,
    );
    if (claim === undefined) return `no claim existed at ${fence}`;
    if (claim.deleted !== null && claim.deleted.revision < revision) {
      return `the claim was lost at ${claim.deleted.revision}`;
    }
    if (revision <= fence) return `it was written before its fence ${fence}`;
    // An ungrouped message gets a new claim for each attempt. A group's claim spans several attempts, so also check
    // that no newer attempt started before the write.
    const later =
      key === null ? undefined : this.#attemptRevisions.get(token)?.find((at) => at > fence && at < revision);
    return later === undefined ? null : `a new attempt started at ${later}`;
  }
}
