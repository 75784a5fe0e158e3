/** An HTTP server that owns partitions, for the tests of routing and `bench partitions`. */
import { hash } from "node:crypto";
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { hasCode } from "../../src/errors.ts";
import type { OwnedPartition, PartitionCallOptions, Partitions, Quorate } from "../../src/index.ts";

export const COUNT = 64;
const HASHES_PER_CALL = 2_000;
const COUNT_MS = 5;

type Action = "nothing" | "compute" | "count";

export class RoomOwner {
  readonly #q: Quorate;
  readonly #server: Server;
  readonly #stop = new AbortController();
  readonly #owning: Promise<void>[] = [];
  readonly #counts = new WeakMap<OwnedPartition, Promise<Record<string, number>>>();

  static async start(q: Quorate): Promise<RoomOwner> {
    const owner = new RoomOwner(q);
    await once(owner.#server.listen(0, "127.0.0.1"), "listening");
    return owner;
  }

  private constructor(q: Quorate) {
    this.#q = q;
    this.#server = createServer(({ url = "" }, response) => {
      const [, name = "", action, key = ""] = url.split("/");
      q.partitions(name, { count: COUNT })
        .run(key, (owned) => this.#serve(owned, action as Action, key))
        .then(
          (text) => response.end(text),
          (error: unknown) => response.writeHead(hasCode(error, "NOT_OWNER") ? 421 : 500).end(String(error)),
        );
    });
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** The counts are saved only in a handover, so a callback that overlaps another or the save loses one. */
  own(name: string, ttlMs: number): void {
    const { kv } = this.#q;
    const handler = async (owned: OwnedPartition): Promise<void> => {
      const key = `${name}/${owned.partition}`;
      const counts = kv.get(key).then((entry) => JSON.parse(entry?.value ?? "{}") as Record<string, number>);
      this.#counts.set(owned, counts);
      await Promise.all([counts, once(owned.signal, "abort")]);
      await kv.put(key, JSON.stringify(await counts), { lock: owned.hold });
    };
    const rooms = this.#q.partitions(name, { count: COUNT, ttlMs });
    this.#owning.push(rooms.own(handler, { value: this.url, signal: this.#stop.signal }));
  }

  async handOver(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#owning);
  }

  async close(): Promise<void> {
    await Promise.all([once(this.#server.close(), "close"), this.#q.close()]);
  }

  async #serve(owned: OwnedPartition, action: Action, key: string): Promise<string> {
    if (action === "nothing") return "";
    if (action === "compute") {
      let digest = key;
      for (let round = 0; round < HASHES_PER_CALL; round++) digest = hash("sha256", digest);
      return digest;
    }
    const counts = (await this.#counts.get(owned)) as Record<string, number>;
    const count = (counts[key] ?? 0) + 1;
    await delay(COUNT_MS);
    counts[key] = count;
    return `${count}`;
  }
}

export async function callRoom(
  rooms: Partitions,
  action: Action,
  key: string,
  options?: PartitionCallOptions,
): Promise<string> {
  const path = `/${rooms.name}/${action}/${key}`;
  return await textOf(
    await rooms.call(key, ({ value }, { signal }) => fetch(value + path, { method: "POST", signal }), options),
  );
}

export async function textOf(response: Response): Promise<string> {
  const text = await response.text();
  if (!response.ok) throw new Error(`status ${response.status}: ${text}`);
  return text;
}

/** Returns a key of one of `url`'s partitions, once it has at least `share` of them. */
export async function keyOf(rooms: Partitions, url: string, share = 1): Promise<string> {
  const keys = new Map<number, string>();
  for (let n = 0; keys.size < COUNT; n++) keys.set(rooms.partitionOf(`room-${n}`), `room-${n}`);
  for (; ; await delay(20)) {
    const owners = await Promise.all(Array.from(keys.values(), (key) => rooms.ownerOf(key)));
    const owned = [...keys.values()].filter((_, at) => owners[at]?.value === url);
    if (owned.length >= share && !owners.includes(null)) return owned[0] as string;
  }
}

export interface Traffic {
  readonly calls: number;
  readonly failures: readonly string[];
  /** The keys whose acknowledged counts are not 1, 2, 3 and so on. */
  readonly miscounted: readonly string[];
  readonly longestMs: number;
}

/** Counts with two callers for each of 16 keys, while `during` runs. */
export async function countWhile(
  rooms: Partitions,
  idempotent: boolean,
  during: () => Promise<void>,
): Promise<Traffic> {
  const counts = new Map(Array.from({ length: 16 }, (_, n): [string, number[]] => [`room-${n}`, []]));
  const failures: string[] = [];
  let [isRunning, longestMs] = [true, 0];
  const callers = [...counts, ...counts].map(async ([key, seen]) => {
    for (; isRunning; await delay(50)) {
      const startedAt = performance.now();
      await callRoom(rooms, "count", key, { idempotent }).then(
        (text) => seen.push(Number(text)),
        (error: Error) => failures.push(`${error.message} (${(error.cause as Error | undefined)?.message})`),
      );
      longestMs = Math.max(longestMs, performance.now() - startedAt);
    }
  });
  await during().finally(() => (isRunning = false));
  await Promise.all(callers);
  const miscounted = [...counts].filter(([, seen]) =>
    seen.toSorted((a, b) => a - b).some((count, at) => count !== at + 1),
  );
  return {
    calls: [...counts.values()].flat().length + failures.length,
    failures,
    miscounted: miscounted.map(([key]) => key),
    longestMs,
  };
}
