/** Writes a consumer's enrolment, calls for help (`roster.ts`) and passes (`passes.ts`). All are hints, so a failure only delays them. */

import { BACKGROUND_CALLER, type Caller } from "../../../client/context/caller.ts";
import { comparison, putOp } from "../../../client/kv/requests.ts";
import type { TxnBatcher } from "../../../client/session/txn-batcher.ts";
import type { ByteString, TxnRequest } from "../../../shared/wire/kv.ts";
import { formatGuard } from "../../storage/format-version.ts";
import type { Layout } from "../../storage/layout.ts";
import { hasManyConsumers } from "./consumer-count.ts";
import type { Partitions } from "./partitions.ts";
import { encodeRoute } from "./passes.ts";
import { type Roster, TAKES_PASSES } from "./roster.ts";

/** The minimum time between two attempts to write one key. */
const RETRY_MS = 1_000;

export class RosterWriter {
  readonly #batcher: TxnBatcher;
  readonly #layout: Layout;
  readonly #roster: Roster;
  readonly #partitions: Partitions;
  readonly #usesPasses: boolean;
  readonly #key: ByteString;
  readonly #retryAt = new Map<ByteString, number>();
  /** Resolves to the revision of the enrolment, or to null if it has failed. */
  #enrolment: Promise<number | null> | null = null;

  constructor(
    batcher: TxnBatcher,
    layout: Layout,
    partitions: Partitions,
    consumerId: ByteString,
    usesPasses: boolean,
  ) {
    this.#batcher = batcher;
    this.#layout = layout;
    this.#roster = partitions.roster;
    this.#partitions = partitions;
    this.#usesPasses = usesPasses;
    this.#key = `${layout.enrolments}${consumerId}`;
  }

  get #now(): number {
    return this.#batcher.session.store.clock.now();
  }

  /** A client with many consumers enrols them in the transactions that register them, which halves its writes. */
  onRegistering(): void {
    if (hasManyConsumers(this.#batcher.session.store)) this.enrol();
  }

  enrol(): void {
    if (this.#enrolment !== null || !this.#mayWrite(this.#key)) return;
    const success = [putOp(this.#key, this.#usesPasses ? TAKES_PASSES : "", this.#batcher.session.id)];
    this.#enrolment = this.#write({ compare: [], success, failure: [] }, BACKGROUND_CALLER).then((revision) => {
      if (revision === null) this.#enrolment = null;
      return revision;
    });
  }

  /** Never rejects. */
  async leave(): Promise<void> {
    const revision = await this.#enrolment;
    if (revision !== null) await this.#batcher.discard(this.#key, revision);
  }

  /** Passes the new messages on, and calls for help as `Roster.tiersWhenFull` decides. */
  onFull(): void {
    this.#call(this.#roster.tiersWhenFull(this.#now));
    if (!this.#usesPasses) return;
    for (const { partition, route } of this.#partitions.takePasses(this.#now)) {
      const key = this.#layout.wake(partition);
      const wakeUps = { wakeKeys: [key], wakeHint: { key, messageName: encodeRoute(route) } };
      const request = { compare: [], success: [], failure: [] };
      this.#batcher.add({ guard: formatGuard(this.#layout), request, ...wakeUps }).catch(() => undefined);
    }
  }

  /** See `Roster.tiersAfterTakeover`. */
  onTakeover(helpers: number): void {
    this.#call(this.#roster.tiersAfterTakeover(helpers, this.#now));
  }

  #call(tiers: readonly number[]): void {
    for (const tier of tiers) {
      const key = `${this.#layout.helpCalls}${tier}`;
      // Of simultaneous calls, only one notifies the fleet.
      const compare = [comparison(key, { modRevision: this.#roster.revisionOf(tier) + 1 }, "<")];
      if (this.#mayWrite(key)) void this.#write({ compare, success: [putOp(key, "")], failure: [] });
    }
  }

  #mayWrite(key: ByteString): boolean {
    const now = this.#now;
    if (now < (this.#retryAt.get(key) ?? now)) return false;
    this.#retryAt.set(key, now + RETRY_MS);
    return true;
  }

  /** Returns the write's revision, or null. The consumer's claims report an error that persists. */
  async #write(request: TxnRequest, caller?: Caller): Promise<number | null> {
    try {
      return (await this.#batcher.add({ guard: formatGuard(this.#layout), request, caller })).revision;
    } catch {
      return null;
    }
  }
}
