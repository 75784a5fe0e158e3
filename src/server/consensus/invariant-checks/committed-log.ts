/** The entries that any member has ever committed, by index. All members must agree with this history. */
import { type Entry, EntryKind, type SnapshotMeta } from "../engine.ts";
import { decodeMembershipEntry, type Membership } from "../membership.ts";
import { fingerprint } from "./fingerprint.ts";

export class CommittedLog {
  /** Position of the snapshot from which the cluster was bootstrapped. The index is 0 if it started empty. */
  #baseIndex = 0;
  #baseEpoch = 0;
  readonly #epochs: number[] = [];
  readonly #fingerprints: number[] = [];
  readonly #memberships: { readonly index: number; readonly membership: Membership }[] = [];
  /** For each epoch, the highest index that a member in that epoch committed before any other member did. */
  readonly #lastIndexByEpoch = new Map<number, number>();

  get lastIndex(): number {
    return this.#baseIndex + this.#epochs.length;
  }

  /** Returns the epoch of a committed entry, or null if the index is uncommitted or precedes the bootstrap snapshot. */
  epochAt(index: number): number | null {
    if (index === this.#baseIndex) return this.#baseEpoch;
    return this.#epochs[index - this.#baseIndex - 1] ?? null;
  }

  fingerprintAt(index: number): number | null {
    return this.#fingerprints[index - this.#baseIndex - 1] ?? null;
  }

  /** Returns the committed membership in effect at `index`, or null if none is known. */
  membershipAt(index: number): Membership | null {
    for (let i = this.#memberships.length - 1; i >= 0; i--) {
      const record = this.#memberships[i];
      if (record !== undefined && record.index <= index) return record.membership;
    }
    return null;
  }

  /** Returns the last index known to have been committed before this epoch, or 0 if there is none. */
  lastIndexBeforeEpoch(epoch: number): number {
    let last = this.#baseIndex;
    for (const [committerEpoch, index] of this.#lastIndexByEpoch)
      if (committerEpoch < epoch) last = Math.max(last, index);
    return last;
  }

  /** Records that the cluster was bootstrapped from a snapshot. */
  bootstrap(snapshot: SnapshotMeta): void {
    this.#baseIndex = snapshot.index;
    this.#baseEpoch = snapshot.epoch;
    this.#memberships.push({ index: snapshot.index, membership: snapshot.membership });
  }

  /** Appends the next committed entry. `committerEpoch` is the epoch of the member that committed it. */
  add(entry: Entry, committerEpoch: number): void {
    this.#epochs.push(entry.epoch);
    this.#fingerprints.push(fingerprint(entry));
    if (entry.kind === EntryKind.membership) {
      this.#memberships.push({ index: entry.index, membership: decodeMembershipEntry(entry.data).membership });
    }
    this.#lastIndexByEpoch.set(committerEpoch, entry.index);
  }
}
