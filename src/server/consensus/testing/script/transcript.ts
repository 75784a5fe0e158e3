/** Records the engines' activity in a scripted cluster as lines of text. */
import type { Effects, Status } from "../../engine.ts";
import type { Clients } from "./clients.ts";
import { formatEntries, formatEntry, formatPosition, type ProtocolFormat } from "./format.ts";

/**
 * How much is recorded. "nonPeriodic" omits periodic messages such as heartbeats, unless they are held. "none" records
 * no events, so a step shows only the resulting status changes.
 */
export type Detail = "all" | "nonPeriodic" | "none";

export class Transcript {
  detail: Detail = "all";
  #lines: string[] = [];

  record(line: string): void {
    if (this.detail !== "none") this.#lines.push(line);
  }

  /** Returns and clears the lines recorded since the last call. */
  take(): string[] {
    const lines = this.#lines;
    this.#lines = [];
    return lines;
  }
}

/** Formats one batch of engine effects as transcript lines. `sent` holds the batch's already formatted messages. */
export function formatEffects(
  member: bigint,
  effects: Effects,
  sent: readonly string[],
  clients: Clients,
  format: ProtocolFormat,
): string[] {
  const lines: string[] = [];
  for (const { level, message } of effects.notices)
    lines.push(`${member}${level === "warn" ? " warns" : ""}: ${message}`);
  for (const { id, epoch, index } of effects.accepted)
    lines.push(`${member} accepts ${clients.byId(id).name} as ${formatPosition({ epoch, index })}`);
  for (const { id, reason } of effects.refused) lines.push(`${member} refuses ${clients.byId(id).name}: ${reason}`);
  if (effects.installSnapshot !== null)
    lines.push(`${member} installs snapshot ${formatPosition(effects.installSnapshot)}`);
  const write = formatWrite(effects, format);
  if (write !== null) lines.push(`${member} writes ${write}`);
  lines.push(...sent);
  if (effects.committed.length > 0) lines.push(`${member} commits ${formatEntries(effects.committed)}`);
  for (const { id, index } of effects.reads)
    lines.push(`${member} confirms read ${clients.byId(id).name} at index ${index}`);
  for (const { to, index } of effects.sendSnapshot)
    lines.push(`${member} requests a snapshot for ${to} at index ${index} or later`);
  return lines;
}

function formatWrite({ write }: Effects, format: ProtocolFormat): string | null {
  if (write === null) return null;
  const parts: string[] = [];
  if (write.snapshot !== null) parts.push(`reset to snapshot ${formatPosition(write.snapshot)}`);
  if (write.truncateFrom !== null) parts.push(`truncate from ${write.truncateFrom}`);
  if (write.entries.length > 0)
    parts.push(write.entries.length > 6 ? formatEntries(write.entries) : write.entries.map(formatEntry).join(", "));
  if (write.state !== null) parts.push(format.state(write.state));
  return `#${write.number}: ${parts.join("; ")}`;
}

/** Formats a status, such as `leader in epoch 2, last index 5, commit 4`. */
export function formatStatus(status: Status): string {
  const { role, leader, epoch, lastIndex, commit, settled, untrusted, diskStalled } = status;
  const roleText = role === "follower" ? (leader === 0n ? "follower with no leader" : `follower of ${leader}`) : role;
  const noCommit = role === "leader" && !settled ? ", no commit in epoch" : "";
  const flags = `${noCommit}${untrusted ? ", untrusted" : ""}${diskStalled ? ", disk stalled" : ""}`;
  return `${roleText} in epoch ${epoch}, last index ${lastIndex}, commit ${commit}${flags}`;
}
