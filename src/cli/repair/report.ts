/** Formats the report that `quorate repair` prints. */
import type { MissingEntries, Rebuilt } from "../../server/member/repair/rebuild.ts";
import type { Salvaged } from "../../server/member/repair/salvage.ts";
import type { RepairedMember } from "../../server/member/repair/write-member.ts";
import type { Member } from "../../server/state-machine/members.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { formatCount } from "../backup/format.ts";
import { hexId, printable } from "../format/table.ts";

/** Returns the report lines that describe damage in the inputs, and data that is missing from all of them. */
export function findingLines(salvaged: Salvaged, rebuilt: Rebuilt, skipMissing: boolean): string[] {
  const { missing, laterEntries, intactRevision, unconfirmed, unread, next } = rebuilt;
  const lines = salvaged.damage.map(({ path, description }) => `damaged: ${path}: ${description}`);
  for (const range of missing) lines.push(`missing: ${describeMissing(range)}`);
  if (missing.length > 0) lines.push(`the history is intact up to revision ${intactRevision}`);
  if (laterEntries > 0) {
    const later = `${laterEntries} intact ${laterEntries === 1 ? "entry" : "entries"} after the first missing one`;
    lines.push(
      skipMissing
        ? `applied ${later}; a transaction among them may have had a different outcome originally`
        : `left out: ${later}; --skip-missing applies them`,
    );
  }
  for (const index of unconfirmed)
    lines.push(`unconfirmed: entry ${index} and its predecessors from the same leader may have been replaced later`);
  if (unread.length > 0)
    lines.push(
      `unknown: writes after entry ${next.index - 1}, because no complete log was found for ${unread.map(nameOf).join(", ")}`,
    );
  const limit = salvaged.hasCrashed ? ", unless damage erased the last second of a log before its member crashed" : "";
  if (rebuilt.isComplete) lines.push(`no acknowledged write is missing${limit}`);
  return lines;
}

export function resultLines(output: string, { identity, member }: RepairedMember, rebuilt: Rebuilt): string[] {
  const { keyCount, revision } = rebuilt.keyspace;
  const cluster = `${rebuilt.isComplete ? "" : "the new "}cluster ${hexId(identity.clusterId)}`;
  const urls = member.peerUrls.length === 0 ? "" : ` at ${member.peerUrls.join(",")}`;
  return [
    `wrote ${formatCount(keyCount)} to ${output}: ${cluster}, revision ${revision}`,
    `its only member is ${nameOf(member)}${urls}: start it with that directory, and add any others with empty ones`,
  ];
}

function describeMissing({ from, to, commands }: MissingEntries): string {
  const entries = from === to ? `entry ${from}` : `entries ${from} to ${to}`;
  const texts = commands.map(({ type, key }) => (key === null ? type : `${type} "${printable(key)}"`));
  return texts.length === 0 ? entries : `${entries}; the damaged bytes read: ${texts.join(", ")}`;
}

function nameOf({ id, name }: Member): string {
  return name === "" ? hexId(id) : printable(byteStringOfText(name));
}
