import type { MemberId } from "../../../environment.ts";

/** A member id for log lines. */
export function formatId(id: MemberId): string {
  return id.toString(16);
}
