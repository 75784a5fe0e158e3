import type { WatchRequest } from "../../../shared/wire/methods.ts";

const KEY = Uint8Array.of(1);

/**
 * Returns a request to watch an empty range. Every server and proxy refuses it with one response and keeps no state,
 * whatever the user's permissions, so it serves as a ping on a watch stream.
 */
export function watchProbe(unusedId: number): WatchRequest {
  return { requestUnion: { case: "createRequest", value: { watchId: BigInt(unusedId), key: KEY, rangeEnd: KEY } } };
}
