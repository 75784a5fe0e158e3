import type { Quorate } from "../api/quorate.ts";
import { progressOf } from "../client/connection/progress-monitor.ts";
import type { ConsulLibrary } from "./template/backend.ts";

/**
 * Calls `report` with the cause when an outage starts, and with null when it ends. Watches resume silently, so users
 * would otherwise not notice an outage.
 */
export async function followOutages(
  q: Quorate | ConsulLibrary,
  report: (reason: string | null) => void,
): Promise<void> {
  let isOut = false;
  for await (const why of "store" in q ? clusterOutages(q) : q.services.catalog.outages()) {
    if (isOut === (why !== null)) continue;
    isOut = !isOut;
    report(why);
  }
}

async function* clusterOutages(q: Quorate): AsyncGenerator<string | null> {
  const progress = progressOf(q.store);
  // The caller prints its own messages.
  if (progress !== undefined) progress.isSilent = true;
  for await (const state of q.status()) {
    if (state.is === "closed") return;
    if (state.is === "connected") yield null;
    else yield state.is === "leaderless" ? `${state.endpoint} has no leader` : (state.error?.message ?? "connecting");
  }
}
