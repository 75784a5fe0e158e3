/** The client of a cache that is sharded over the instances of processes/server.ts by consistent hashing. */
import { type Quorate, ring } from "quorate";

export const KEYS: readonly string[] = Array.from({ length: 200 }, (_, n) => `user/${n}`);

export interface Reads {
  /** The server that responded, for each of `KEYS`. */
  readonly owners: readonly string[];
  readonly misses: number;
  readonly summary: string;
}

/** Reads every key from its server, which then has it cached. */
export async function readAll(q: Quorate): Promise<Reads> {
  const servers = await q.services.instances("web");
  const placement = ring(servers, { points: 1_024 });
  const owners: string[] = [];
  let misses = 0;
  for (const key of KEYS) {
    const server = servers.find(({ id }) => id === placement.locate(key)?.id);
    if (server === undefined) throw new Error("no server is registered");
    const response = await fetch(`http://${server.address}:${server.port}/${key}`);
    if (response.headers.get("x-cache") === "miss") misses++;
    owners.push(await response.text());
  }
  const shares = servers.map(({ id }) => `${id} ${owners.filter((owner) => owner === id).length}`);
  return { owners, misses, summary: `${KEYS.length} keys (${shares.join(", ")}): ${misses} cache misses` };
}

/** Returns the old and the new server of each key that has moved. */
export function movesBetween(before: Reads, after: Reads): { readonly from: string; readonly to: string }[] {
  return before.owners.map((from, at) => ({ from, to: after.owners[at] ?? "" })).filter(({ from, to }) => from !== to);
}
