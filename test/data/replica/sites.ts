/** Independent in-memory stores on one virtual timeline. */
import { test } from "node:test";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { Quorate } from "../../../src/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";

export const PREFIX = "replica/retail//";

export class Sites extends MemoryWorld {
  /** Returns a client of a new store, or of the given site's. */
  site(of?: { server: MemoryServer }) {
    const server = of?.server ?? new MemoryServer(this.server.clock);
    const { clock, random } = this.client().store;
    const store = new MemoryStore(server, { clock, random });
    const warnings: string[] = [];
    const ignore = () => undefined;
    const logger = { debug: ignore, info: ignore, error: ignore, warn: (fields) => warnings.push(fields.code) };
    const q = new Quorate(store, { logger });
    const shop = replica(q, "retail");
    const keys = () => Array.fromAsync(q.kv.range({ prefix: PREFIX }, { keysOnly: true }), ({ key }) => key);
    return { server, store, q, shop, warnings, keys, map: shop.map("prices"), counter: shop.counter("sold") };
  }

  /** Runs a test's body, and lets virtual time pass while it waits. */
  static run(body: (sites: Sites) => Promise<void>): Promise<void> {
    const sites = new Sites();
    let isOver = false;
    const result = body(sites).finally(() => (isOver = true));
    result.catch(() => undefined);
    return sites.timeline
      .run(4 * 3_600_000, () => isOver)
      .then(() => (isOver ? result : Promise.reject(new Error("the test is still waiting after four virtual hours"))));
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.server.clock.after(ms, resolve));
  }
}

export function inSites(title: string, body: (sites: Sites) => Promise<void>): void {
  test(title, () => Sites.run(body));
}

export async function syncOnce(a, b): Promise<void> {
  await using link = a.shop.sync(b.q);
  await link.caughtUp();
}

export async function valuesOf(site, key: string): Promise<unknown[]> {
  return (await site.map.get(key)).values;
}

/** Counts the transactions that a store receives, and the bytes of the values that it returns to reads. */
export function meter(store) {
  const counts = { writes: 0, valueBytes: 0, largestWrite: 0 };
  const addValues = ({ kvs }) => (counts.valueBytes += kvs.reduce((sum, { value }) => sum + value.length, 0));
  const [txn, range] = [store.txn.bind(store), store.range.bind(store)];
  store.range = async (...args) => {
    const result = await range(...args);
    // A member leaves the values out only when it encodes the response.
    if (!args[0].keysOnly) addValues(result);
    return result;
  };
  store.txn = async (request, options) => {
    const puts = request.success.filter(({ type }) => type === "put");
    if (puts.length > 0) counts.writes += 1;
    counts.largestWrite = Math.max(
      counts.largestWrite,
      puts.reduce((sum, op) => sum + op.request.value.length, 0),
    );
    const result = await txn(request, options);
    for (const response of result.responses) if (response.type === "range") addValues(response.result);
    return result;
  };
  return counts;
}
