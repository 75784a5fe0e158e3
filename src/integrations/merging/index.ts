/**
 * A map and a counter that each site can write while it is cut off from the others. Sites merge their writes later.
 *
 * @packageDocumentation
 */
export type { ReplicaCounter } from "./counter.ts";
export type { ReplicaEntry, ReplicaKeys, ReplicaMap, ReplicaWatchOptions, ReplicaWriteOptions } from "./map.ts";
export { type Replica, replica } from "./replica.ts";
export type { ReplicaLink, SyncOptions } from "./sync/link.ts";
export type { ReplicaClient } from "./sync/remote.ts";
