/** Applies a salvaged log, and determines which acknowledged writes may be missing from it. */
import { EntryKind, type Position } from "../../consensus/engine.ts";
import { decodeMembershipEntry, majority } from "../../consensus/membership.ts";
import { decodeBatch } from "../../replica/batch.ts";
import { decodeCommand } from "../../state-machine/command.ts";
import type { Keyspace } from "../../state-machine/keyspace.ts";
import type { Member } from "../../state-machine/members.ts";
import type { Candidate } from "./candidates.ts";
import type { Salvaged } from "./salvage.ts";

/** Consecutive log entries without an intact copy. */
export interface MissingEntries {
  readonly from: number;
  readonly to: number;
  /** The commands that the damaged copies appear to hold. They are unverified. */
  readonly commands: readonly { readonly type: string; readonly key: string | null }[];
}

export interface Rebuilt {
  readonly keyspace: Keyspace;
  /** A position whose index and epoch are higher than those of every salvaged entry. */
  readonly next: Position;
  /** The index of the last entry that was applied. */
  readonly applied: number;
  readonly missing: readonly MissingEntries[];
  /** The revision just before the first missing entry, or the final revision if no entry is missing. */
  readonly intactRevision: number;
  /** The number of intact entries after the first missing entry. */
  readonly laterEntries: number;
  /**
   * Indexes of entries that were applied although a later leader may have replaced them in a damaged part of the log.
   */
  readonly unconfirmed: readonly number[];
  /** The voters whose logs are absent or incomplete. Empty if enough logs are complete to rule out later writes. */
  readonly unread: readonly Member[];
  /** Whether every acknowledged write is known to be in `keyspace`. */
  readonly isComplete: boolean;
}

/**
 * Applies the salvaged entries to the salvaged keyspace, in place. Stops at the first missing entry unless
 * `skipMissing` is set.
 */
export function rebuild(salvaged: Salvaged, { skipMissing }: { readonly skipMissing: boolean }): Rebuilt {
  const { keyspace, base, entries } = salvaged;
  const missing = findMissing(salvaged);
  const firstMissing = missing[0]?.from ?? Number.POSITIVE_INFINITY;
  const unconfirmed: number[] = [];
  let applied = base.index;
  let intactRevision = keyspace.revision;
  let laterEntries = 0;
  /** The members before the last membership change. Empty if that change is known to be committed. */
  let formerMembers: readonly Member[] = [];
  for (const [at, entry] of entries.entries()) {
    if (!entry.isIntact) continue;
    if (entry.index > firstMissing) laterEntries++;
    if (entry.index > firstMissing && !skipMissing) continue;
    if (entry.rank === Number.POSITIVE_INFINITY) formerMembers = [];
    else if (entry.kind === EntryKind.membership) formerMembers = keyspace.members.list();
    applyEntry(keyspace, entry);
    applied = entry.index;
    if (entry.index < firstMissing) intactRevision = keyspace.revision;
    const next = entries[at + 1];
    if (next?.index === entry.index + 1 && entry.rank < next.epoch && salvaged.damage.length > 0)
      unconfirmed.push(entry.index);
  }
  const last = entries.at(-1) ?? base;
  const unreadNow = unreadVoters(salvaged, keyspace.members.list());
  const unread = unreadNow.length > 0 ? unreadNow : unreadVoters(salvaged, formerMembers);
  const isComplete = applied > 0 && missing.length + unconfirmed.length + unread.length === 0;
  const next = { index: last.index + 1, epoch: last.epoch + 1 };
  return { keyspace, next, applied, missing, intactRevision, laterEntries, unconfirmed, unread, isComplete };
}

function findMissing({ base, entries }: Salvaged): MissingEntries[] {
  const missing: { from: number; to: number; commands: MissingEntries["commands"][number][] }[] = [];
  const add = (from: number, to: number, commands: MissingEntries["commands"]): void => {
    let range = missing.at(-1);
    if (range?.to !== from - 1) {
      range = { from, to, commands: [] };
      missing.push(range);
    }
    range.to = to;
    for (const command of commands) range.commands.push(command);
  };
  let expected = base.index + 1;
  for (const entry of entries) {
    if (entry.index > expected) add(expected, entry.index - 1, []);
    if (!entry.isIntact) add(entry.index, entry.index, guessCommands(entry));
    expected = entry.index + 1;
  }
  return missing;
}

function guessCommands({ kind, data }: Candidate): MissingEntries["commands"] {
  if (kind === EntryKind.membership) return [{ type: "membership change", key: null }];
  if (kind !== EntryKind.command || data === null) return [];
  try {
    return decodeBatch(data).commands.map((bytes) => {
      const command = decodeCommand(bytes);
      return { type: command.type, key: "request" in command && "key" in command.request ? command.request.key : null };
    });
  } catch {
    // The commands cannot be decoded. The entry is still reported by its index.
    return [];
  }
}

function applyEntry(keyspace: Keyspace, { kind, data }: Candidate): void {
  if (data === null) return;
  if (kind === EntryKind.command) {
    for (const command of decodeBatch(data).commands) keyspace.apply(command, false);
  } else if (kind === EntryKind.membership) {
    const { context } = decodeMembershipEntry(data);
    if (context.length > 0) keyspace.applyMembership(context);
  }
}

/**
 * Returns the voters without a complete log if they form a commit quorum, because they could then have acknowledged a
 * write that no complete log contains. Otherwise returns an empty array.
 */
function unreadVoters({ complete, engine }: Salvaged, members: readonly Member[]): Member[] {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const others = voters.filter(({ id }) => !complete.has(id));
  const commitQuorum = Math.min(engine.phase2Quorum ?? majority(voters.length), voters.length);
  return others.length >= commitQuorum ? others : [];
}
