/**
 * Records the reference history. When the first member reports an entry as committed, the entry is applied to the
 * simulator's own keyspace. Checkers compare what members and clients observed with the result.
 */
import { type Entry, EntryKind } from "../../server/consensus/engine.ts";
import { decodeMembershipEntry, emptyMembership, type Membership } from "../../server/consensus/membership.ts";
import { decodeBatch } from "../../server/replica/batch.ts";
import { type Command, decodeCommand } from "../../server/state-machine/command.ts";
import { Keyspace } from "../../server/state-machine/keyspace.ts";
import type { LeaseId, WatchEvent } from "../../shared/wire/kv.ts";
import type { CommittedChange, CommittedLease, EventTime, ReferenceHistory } from "./history.ts";

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

export class ReferenceHistoryRecorder implements ReferenceHistory {
  readonly changes: CommittedChange[] = [];
  readonly leases: Mutable<CommittedLease>[] = [];
  readonly compactions: { readonly revision: number; readonly committed: EventTime }[] = [];
  readonly keyspace: Keyspace = new Keyspace();
  /** The last committed membership. */
  membership: Membership = emptyMembership;
  /** The fingerprint of the state after each entry. Entry i is at position i - 1. */
  readonly #fingerprints: string[] = [];
  readonly #activeLeases = new Map<LeaseId, Mutable<CommittedLease>>();

  /** Index of the last committed entry. */
  get index(): number {
    return this.#fingerprints.length;
  }

  /** Returns the fingerprint of the state after the entry at `index`, or null if that entry is not committed. */
  fingerprint(index: number): string | null {
    return this.#fingerprints[index - 1] ?? null;
  }

  /**
   * Applies a committed entry. The caller must pass each entry exactly once and in order, skipping those that another
   * member has already reported.
   */
  applyCommitted(entry: Entry, timestamp: EventTime): void {
    if (entry.kind === EntryKind.membership) {
      const { context, membership } = decodeMembershipEntry(entry.data);
      this.membership = membership;
      if (context.length > 0) this.keyspace.applyMembership(context);
    } else if (entry.kind === EntryKind.command) {
      for (const command of decodeBatch(entry.data).commands) this.#apply(command, entry.index, timestamp);
    }
    this.#fingerprints.push(fingerprintOf(this.keyspace));
  }

  #apply(bytes: Uint8Array, index: number, timestamp: EventTime): void {
    const before = this.keyspace.revision;
    const result = this.keyspace.apply(bytes);
    if (result.type === "error") return;
    const command = decodeCommand(bytes);
    if (this.keyspace.revision > before) {
      const revokedLease = command.type === "leaseRevoke" ? command.id : null;
      this.changes.push({
        revision: this.keyspace.revision,
        events: this.#eventsOf(this.keyspace.revision),
        index,
        committed: timestamp,
        revokedLease,
      });
    }
    this.#recordLease(command, timestamp);
    if (command.type === "compact") this.compactions.push({ revision: command.revision, committed: timestamp });
  }

  #eventsOf(revision: number): WatchEvent[] {
    const events: WatchEvent[] = [];
    this.keyspace.forEachChange(revision, (record) => {
      events.push({
        type: record.deleted ? "delete" : "put",
        kv: record,
        prevKv: this.keyspace.previous(record),
      });
      return true;
    });
    return events;
  }

  #recordLease(command: Command, timestamp: EventTime): void {
    if (command.type === "leaseGrant") {
      const lease = { id: command.id, ttl: command.ttl, granted: timestamp, revoked: null, revokedRevision: null };
      this.leases.push(lease);
      this.#activeLeases.set(command.id, lease);
    } else if (command.type === "leaseRevoke") {
      const lease = this.#activeLeases.get(command.id);
      this.#activeLeases.delete(command.id);
      if (lease !== undefined) Object.assign(lease, { revoked: timestamp, revokedRevision: this.keyspace.revision });
    }
  }
}

/**
 * Returns a summary of the state that must be equal on all members that applied the same entries. It is cheap enough to
 * compute after every entry.
 */
export function fingerprintOf(keyspace: Keyspace): string {
  const { revision, compactRevision, keyCount, liveBytes, historyBytes } = keyspace;
  return `${revision} ${compactRevision} ${keyCount} ${liveBytes} ${historyBytes} ${keyspace.leases.list().length}`;
}

/** Describes an entry for the trace. */
export function describeEntry(entry: Entry): string {
  if (entry.kind === EntryKind.noop) return "noop";
  if (entry.kind === EntryKind.membership) {
    const { voters, learners } = decodeMembershipEntry(entry.data).membership;
    return `${voters.length} voters, ${learners.length} learners`;
  }
  const { batchId, commands } = decodeBatch(entry.data);
  const texts = commands.map((bytes) => {
    const command = decodeCommand(bytes);
    if ("request" in command && "key" in command.request) return `${command.type} ${command.request.key}`;
    return "id" in command ? `${command.type} ${command.id}` : command.type;
  });
  return `${texts.join(", ")} (from ${batchId.proposer.toString(16)})`;
}
