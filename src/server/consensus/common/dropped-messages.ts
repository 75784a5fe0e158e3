/** Accounting for invalid peer messages. */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "./format-id.ts";
import type { EngineState } from "./state.ts";

/** Counts a dropped message. Only the 1st, 2nd, 4th, 8th, ... is logged, so that a faulty peer cannot flood the log. */
export function dropMessage(s: EngineState, from: MemberId, reason: string): void {
  s.droppedMessages++;
  if ((s.droppedMessages & (s.droppedMessages - 1)) !== 0) return;
  s.notice("warn", `dropped a message from ${formatId(from)}: ${reason}`, { from: formatId(from) });
}
