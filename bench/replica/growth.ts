/** Measures one map key and one counter after a year in which each site starts a new client daily, and writes both. */
import assert from "node:assert/strict";
import type * as Main from "../../src/index.ts";
import type * as Replicas from "../../src/integrations/merging/index.ts";
import { median } from "../median.ts";
import { formatNumber, table } from "../table.ts";
import { randomText } from "./programs/job.ts";
import type { Project } from "./project.ts";

const DAYS = 365;
const SITES = [1, 50];
const TIMED_CALLS = 21;
const NAME = "bench";
const KEY = "tea";

export async function measureGrowth(project: Project): Promise<void> {
  const lines = [[`after ${DAYS} daily restarts`, "writers", "keys", "kB", "read, ms", "write, ms"]];
  for (const sites of SITES) lines.push(...(await afterOneYear(project, sites)));
  console.log(`\n${table(lines)}`);
}

async function afterOneYear(project: Project, sites: number): Promise<string[][]> {
  const { modules, valueBytes } = project.settings;
  const { start } = (await import(modules.main)) as typeof Main;
  const { replica } = (await import(modules.replica)) as typeof Replicas;
  await using shops = await start({ dataDir: project.newDirectory() });
  await using hub = await start({ dataDir: project.newDirectory() });
  // Writer IDs belong to a `kv` object, so a new namespace object writes as a new client does.
  const newClient = (store: Main.Quorate, prefix: string): Replicas.ReplicaClient => ({
    kv: store.kv.namespace(prefix),
    close: () => Promise.resolve(),
  });
  const atSite = (site: number): Replicas.Replica => replica(newClient(shops, `site-${site}/`), NAME);
  const atHub = (): Replicas.Replica => replica(newClient(hub, "hub/"), NAME);
  const put = (at: Replicas.Replica): Promise<void> => at.map("prices").put(KEY, randomText(valueBytes));
  const add = (at: Replicas.Replica): Promise<void> => at.counter("sold").add(1);
  const eachSite = Array.from({ length: sites }, (_, site) => site);
  const daily = async (days: number, write: () => Promise<void>): Promise<void> => {
    for (let day = 0; day < days; day++) await write();
  };

  // The records do not depend on when the sites sync, and syncing daily would take too long. The last day's puts replace
  // the sites' concurrent values.
  await Promise.all(eachSite.map((site) => daily(DAYS - 1, () => put(atSite(site)))));
  for (const site of eachSite) {
    await using link = atSite(site).sync(newClient(hub, "hub/"));
    await link.caughtUp();
  }
  for (const _site of eachSite) await put(atHub());
  await Promise.all(eachSite.map(() => daily(DAYS, () => add(atHub()))));

  const writers = sites * DAYS;
  const reader = atHub();
  assert.equal(await reader.counter("sold").get(), BigInt(writers));
  assert.equal((await reader.map("prices").get(KEY)).values.length, 1);
  const lineOf = async (kind: string, read: () => Promise<unknown>, write: () => Promise<void>): Promise<string[]> => {
    const entries = await Array.fromAsync(hub.kv.namespace("hub/").range({ prefix: `replica/${NAME}//${kind}/` }));
    const bytes = entries.reduce((sum, entry) => sum + entry.keyBytes.length + entry.bytes().length, 0);
    return [
      `${kind === "map" ? "map key" : kind}, ${sites === 1 ? "one site" : `${sites} sites`}`,
      ...[writers, entries.length].map((count) => count.toLocaleString("en-US")),
      ...[bytes / 1_000, await medianMs(read), await medianMs(write)].map(formatNumber),
    ];
  };
  return [
    await lineOf(
      "map",
      () => reader.map("prices").get(KEY),
      () => put(reader),
    ),
    await lineOf(
      "counter",
      () => reader.counter("sold").get(),
      () => add(reader),
    ),
  ];
}

async function medianMs(call: () => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  while (times.length < TIMED_CALLS) {
    const startedAt = performance.now();
    await call();
    times.push(performance.now() - startedAt);
  }
  return median(times);
}
