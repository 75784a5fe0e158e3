/**
 * Checks that every decided command was proposed by a caller to the leader of the command's epoch, and that no hole is
 * decided.
 */
import { type Effects, EntryKind, type Input } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type CommitAdvance, type ObservedGroup, type Property, violated } from "../../invariant-checks/property.ts";

export class Nontriviality implements Property {
  readonly name = "nontriviality";
  readonly source = "Lamport, Paxos Made Simple §2.1; Paxos.tla, Nontriviality";
  readonly #group: ObservedGroup;
  /** The data of proposals that are not yet accepted or refused, by member and proposal ID. */
  readonly #pending = new Map<ObservedMember, Map<number, Uint8Array>>();
  /** The proposed values, keyed by epoch and content. */
  readonly #proposed = new Set<string>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember): void {
    this.#pending.set(member, new Map());
    // The entries that the initial members start with count as proposed.
    if (this.#group.committed.lastIndex <= 1) this.#addInitialEntries(member);
  }

  #addInitialEntries({ engine, status }: ObservedMember): void {
    for (let slot = status.firstIndex; slot <= status.lastIndex; slot++) {
      const entry = engine.entryAt(slot);
      if (entry !== null) this.#proposed.add(valueKey(entry.epoch, entry.kind, entry.data));
    }
  }

  stepped(member: ObservedMember, input: Input): void {
    if (input.type === "propose") this.#pending.get(member)?.set(input.id, input.data);
  }

  drained(member: ObservedMember, { accepted, refused }: Effects): void {
    const pending = this.#pending.get(member);
    if (pending === undefined) return;
    for (const { id } of refused) pending.delete(id);
    for (const { id, epoch } of accepted) {
      const data = pending.get(id);
      if (data !== undefined) this.#proposed.add(valueKey(epoch, EntryKind.command, data));
      pending.delete(id);
    }
  }

  advanced(member: ObservedMember, { to, firstNewIndex }: CommitAdvance): void {
    for (let slot = Math.max(firstNewIndex, member.status.firstIndex); slot <= to; slot++) {
      const entry = member.engine.entryAt(slot);
      if (entry === null || this.#wasProposed(member, entry.epoch, entry.kind, entry.data)) continue;
      const description =
        entry.kind === EntryKind.hole ? "a hole" : `a value of epoch ${entry.epoch} that was never proposed`;
      violated(this, member, `decides ${description} in slot ${slot}`, {
        slot,
        entryEpoch: entry.epoch,
        kind: entry.kind,
      });
    }
  }

  /**
   * Returns true if the value was proposed. No-ops and membership entries always count as proposed, because leaders
   * create them themselves. A single voter may decide a proposal before its effects are drained, so pending proposals
   * count too.
   */
  #wasProposed(member: ObservedMember, epoch: number, kind: EntryKind, data: Uint8Array): boolean {
    if (kind === EntryKind.noop || kind === EntryKind.membership) return true;
    if (kind === EntryKind.hole) return false;
    if (this.#proposed.has(valueKey(epoch, kind, data))) return true;
    return [...(this.#pending.get(member)?.values() ?? [])].includes(data);
  }
}

function valueKey(epoch: number, kind: EntryKind, data: Uint8Array): string {
  return `${epoch}/${data.length}/${fingerprint({ epoch, index: 0, kind, data })}`;
}
