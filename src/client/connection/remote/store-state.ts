/** Derives a store's state from its connections. */
import type { StoreState } from "../store.ts";
import type { Member } from "./member.ts";

/** @param members in order of preference */
export function stateOf(members: readonly Member[]): StoreState {
  const up = members.filter(({ connected }) => connected !== null);
  const [inUse] = up;
  if (inUse === undefined) {
    return { is: "connecting", error: members.find(({ error }) => error !== null)?.error ?? null };
  }
  const withLeader = up.find(({ isLeaderless }) => !isLeaderless);
  return withLeader === undefined
    ? { is: "leaderless", endpoint: inUse.endpoint }
    : { is: "connected", endpoint: withLeader.endpoint };
}

export function isSameState(a: StoreState, b: StoreState): boolean {
  if (a.is === "connecting") return b.is === "connecting" && a.error?.message === b.error?.message;
  if (a.is === "closed" || b.is === "closed" || b.is === "connecting") return a.is === b.is;
  return a.is === b.is && a.endpoint === b.endpoint;
}
