import type { MemberId } from "../../../environment.ts";

/** Formats a member ID in hexadecimal, for log messages. */
export function formatId(id: MemberId): string {
  return id.toString(16);
}
