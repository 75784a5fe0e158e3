/** What programs wrote with the library's transactions, and where the library keeps what, as the one history has it. */

import { tokenOf } from "../../../../client/work/queue/layout.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { EventTime, ReferenceHistory } from "../../history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import type { DeliveryRecord } from "../../work/history.ts";

/** A value that was put. */
export interface Put {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly revision: number;
  readonly moment: EventTime;
}

/** All puts of keys under a prefix, in their order. */
export function putsUnder({ changes }: ReferenceHistory, prefix: ByteString): Put[] {
  return changes.flatMap(({ revision, events, committed: moment }) =>
    events
      .filter(({ type, kv }) => type === "put" && kv.key.startsWith(prefix))
      .map(({ kv: { key, value } }) => ({ key, value, revision, moment })),
  );
}

/** Whose writes are checked: a message by its name, and the line that it is in. */
export type Holder = Pick<DeliveryRecord, "token" | "key" | "fence">;

/** Claims of a queue: who had what, from when to when. */
export class Claims {
  readonly #claims: readonly KeyLifetime[];
  /** When each message was begun, by its name. */
  readonly #attemptRevisions: ReadonlyMap<ByteString, readonly number[]>;

  /** @param prefix of the queue: `queue/mail//`, `task/job//` */
  constructor(truth: ReferenceHistory, prefix: ByteString) {
    this.#claims = lifetimesUnder(truth, `${prefix}c/`);
    const attemptRevisions = new Map<ByteString, number[]>();
    for (const { key, revision } of putsUnder(truth, `${prefix}a/`)) {
      const token = tokenOf(key);
      attemptRevisions.set(token, [...(attemptRevisions.get(token) ?? []), revision]);
    }
    this.#attemptRevisions = attemptRevisions;
  }

  /** Why something that was written at a revision was not written by who held it; null: it was. */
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
    // A message of its own is begun with its claim, one in a line each time that it is given out.
    const later =
      key === null ? undefined : this.#attemptRevisions.get(token)?.find((at) => at > fence && at < revision);
    return later === undefined ? null : `a new attempt started at ${later}`;
  }
}
