/** Formatting of log entries for transcripts, and the interface that a protocol implements to run scenarios. */

import type { Entry, Position } from "../../engine.ts";
import { EntryKind } from "../../engine.ts";
import type { EngineKind } from "../../engines.ts";
import { decodeMembershipEntry, describeMembership } from "../../membership.ts";

/** The protocol-specific part of a scenario: the engine kind, and formatters for its messages and hard state. */
export interface ProtocolFormat {
  readonly kind: EngineKind;
  readonly message: (bytes: Uint8Array) => FormattedMessage;
  /** Formats the engine's hard state. */
  readonly state: (bytes: Uint8Array) => string;
}

export interface FormattedMessage {
  /** The protocol's name for the message type. Scripts use it to select messages to hold, deliver or drop. */
  readonly type: string;
  /** The message text without sender and receiver, such as `[3] append 3/4 x after 2/3, commit 2`. */
  readonly text: string;
  /** True for periodic messages such as heartbeats. During `wait`, the transcript omits them unless they are held. */
  readonly periodic: boolean;
}

/** Formats a log position as `epoch/index`, such as `3/4`. */
export function formatPosition({ epoch, index }: Position): string {
  return `${epoch}/${index}`;
}

/** Encodes the payload of a scripted proposal: its name, padded with dots to `size`. */
export function encodeValue(name: string, size = 0): Uint8Array {
  return new TextEncoder().encode(name.padEnd(size, "."));
}

export function decodeValue(data: Uint8Array): string {
  return new TextDecoder().decode(data).replace(/\.+$/, "");
}

/** Formats an entry, such as `2/3 x`, `2/2 no-op` or `2/4 voters 1,2`. */
export function formatEntry(entry: Entry): string {
  switch (entry.kind) {
    case EntryKind.command:
      return `${formatPosition(entry)} ${decodeValue(entry.data)}`;
    case EntryKind.noop:
      return `${formatPosition(entry)} no-op`;
    case EntryKind.hole:
      return `${formatPosition(entry)} hole`;
    case EntryKind.membership:
      return `${formatPosition(entry)} ${describeMembership(decodeMembershipEntry(entry.data).membership)}`;
  }
}

/** Formats a list of entries. With more than six, shows only the first, the last and the count. */
export function formatEntries(entries: readonly Entry[]): string {
  const [first, last] = [entries[0], entries.at(-1)];
  if (entries.length <= 6 || first === undefined || last === undefined) return entries.map(formatEntry).join(", ");
  return `${formatEntry(first)} ... ${formatEntry(last)} (${entries.length} entries)`;
}
