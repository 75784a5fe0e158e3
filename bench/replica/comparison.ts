/** Measures Quorate and PouchDB at one size, in alternating runs, and prints the results. */
import { rmSync } from "node:fs";
import { median } from "../median.ts";
import { formatNumber, table } from "../table.ts";
import { type Hub, type HubName, startMember, startPouchDbHub, startQuorateHubs } from "./hubs.ts";
import type { Copied, WriteRates } from "./programs/job.ts";
import type { Project } from "./project.ts";
import { startProxy, type Traffic } from "./proxy.ts";

const MAX_LINK_RSS_MIB = 200;
/** Above the heap of the process before it starts the link. */
const MAX_LINK_HEAP_MIB = 32;

export interface Plan {
  readonly records: number;
  readonly rounds: number;
  readonly hubs: readonly HubName[];
}

/** What one site did, from its first start. */
interface Run {
  readonly catchUp: Copied & Traffic;
  readonly reconnection: Copied & Traffic;
  /** With each write synced to disk. */
  readonly writes: WriteRates | null;
  /** With the library's default settings. */
  readonly defaultWrites: WriteRates | null;
}

interface Subject {
  readonly hub: Hub;
  readonly runs: Run[];
}

interface Row {
  readonly title: string;
  /** Undefined if the run did not measure it. */
  readonly of: (run: Run) => number | undefined;
}

const CATCH_UP: Row = { title: "catch-up, records per second", of: ({ catchUp }) => catchUp.perSecond };

const ROWS: readonly Row[] = [
  CATCH_UP,
  { title: "catch-up, ms", of: ({ catchUp }) => catchUp.ms },
  { title: "catch-up, kB to the site", of: ({ catchUp }) => catchUp.toSite / 1_000 },
  { title: "catch-up, kB to the hub", of: ({ catchUp }) => catchUp.toHub / 1_000 },
  { title: "catch-up, peak RSS of the site, MiB", of: ({ catchUp }) => catchUp.peakRssMib },
  { title: "reconnection, ms", of: ({ reconnection }) => reconnection.ms },
  { title: "reconnection, kB to the site", of: ({ reconnection }) => reconnection.toSite / 1_000 },
  { title: "reconnection, kB to the hub", of: ({ reconnection }) => reconnection.toHub / 1_000 },
  { title: "writes per second, one caller", of: ({ writes }) => writes?.one },
  { title: "writes per second, 32 callers", of: ({ writes }) => writes?.many },
  { title: "one caller, PouchDB without fsync", of: ({ defaultWrites }) => defaultWrites?.one },
  { title: "32 callers, PouchDB without fsync", of: ({ defaultWrites }) => defaultWrites?.many },
];

/** Returns the targets that were missed. */
export async function compareAt(project: Project, { records, rounds, hubs: names }: Plan): Promise<string[]> {
  await using resources = new AsyncDisposableStack();
  const hubs = await startQuorateHubs(project, names, records, resources);
  const ours = hubs.map((hub): Subject => ({ hub, runs: [] }));
  const theirs: Subject = { hub: await startPouchDbHub(project, records, resources), runs: [] };
  for (let round = 0; round < rounds; round++) {
    for (const subject of round % 2 === 0 ? [...ours, theirs] : [theirs, ...ours]) {
      // Local writes do not depend on the hub.
      subject.runs.push(await runSite(project, subject.hub, records, subject !== ours[1]));
    }
  }

  const size = `${records.toLocaleString("en-US")} records`;
  const header = [`${size}, ${rounds === 1 ? "one round" : `medians of ${rounds} rounds`}`, theirs.hub.name];
  const lines = ROWS.map((row) => [
    row.title,
    cellOf(medianOf(row, theirs)),
    ...ours.flatMap((subject) => [cellOf(medianOf(row, subject)), cellOf(ratioOf(row, subject, theirs))]),
  ]);
  console.log(`\n${table([[...header, ...ours.flatMap(({ hub }) => [`hub: ${hub.name}`, "ratio"])], ...lines])}`);

  const misses = ours.flatMap((subject) => missesOf(subject, theirs, records * project.settings.valueBytes));
  if (hubs[0] !== undefined) misses.push(...(await measureLink(project, hubs[0], records)));
  return misses.map((miss) => `${size}, ${miss}`);
}

async function runSite(project: Project, hub: Hub, records: number, withWrites: boolean): Promise<Run> {
  const site = { library: hub.library, store: project.newDirectory() };
  const isPouchDb = hub.library === "pouchdb";
  // PouchDB's checkpoints depend on the hub's URL, so all steps must use one port.
  using proxy = await startProxy(hub.url);
  const copy = (action: "catch-up" | "sync"): Promise<Copied & Traffic> =>
    proxy.count(() => project.run({ ...site, action, hub: proxy.url, records }));
  const catchUp = await copy("catch-up");
  // PouchDB has only pulled. Its first push would offer the hub every revision, and then store a checkpoint.
  if (isPouchDb) await copy("sync");
  const reconnection = await copy("sync");
  const writes = withWrites ? await project.run({ ...site, action: "write" }) : null;
  const defaultWrites = isPouchDb ? await project.run({ ...site, action: "write", withoutFsync: true }) : writes;
  rmSync(site.store, { recursive: true });
  const run = { catchUp, reconnection, writes, defaultWrites };
  console.error(`${hub.name}: ${ROWS.map((row) => cellOf(row.of(run))).join("  ")}`);
  return run;
}

function missesOf(ours: Subject, theirs: Subject, valueBytes: number): string[] {
  const ratio = ratioOf(CATCH_UP, ours, theirs) ?? 0;
  const share = median(ours.runs.map(({ reconnection }) => reconnection.toHub + reconnection.toSite)) / valueBytes;
  return [
    ...(ratio >= 1 ? [] : [`catch-up is ${ratio.toFixed(2)} times as fast as PouchDB's`]),
    ...(share < 1 ? [] : [`a reconnection transfers ${share.toFixed(2)} times the values' bytes`]),
  ].map((miss) => `${ours.hub.name}: ${miss}`);
}

/** Repeats the catch-up with the site's store in another process. Returns the targets that were missed. */
async function measureLink(project: Project, hub: Hub, records: number): Promise<string[]> {
  const catchUp = async (samplesHeap: boolean): Promise<Copied> => {
    await using resources = new AsyncDisposableStack();
    const store = await startMember(project, resources);
    return await project.run({ library: "quorate", store, action: "catch-up", hub: hub.url, records, samplesHeap });
  };
  // Forced garbage collections lower the RSS, so each figure has its own run.
  const { rssBeforeMib, peakRssMib } = await catchUp(false);
  const { heapBeforeMib, peakHeapMib } = await catchUp(true);
  const addedMib = peakHeapMib - heapBeforeMib;
  console.log(
    `\n${table([
      ["the link without the store, MiB", "before", "peak", "target"],
      ["RSS", ...[rssBeforeMib, peakRssMib].map(formatNumber), `< ${MAX_LINK_RSS_MIB}`],
      ["live heap and buffers", ...[heapBeforeMib, peakHeapMib].map(formatNumber), `adds < ${MAX_LINK_HEAP_MIB}`],
    ])}`,
  );
  return [
    ...(peakRssMib < MAX_LINK_RSS_MIB ? [] : [`the link's RSS is ${formatNumber(peakRssMib)} MiB`]),
    ...(addedMib < MAX_LINK_HEAP_MIB ? [] : [`the link adds ${formatNumber(addedMib)} MiB of live heap`]),
  ];
}

function medianOf(row: Row, { runs }: Subject): number | undefined {
  const figures = runs.flatMap((run) => row.of(run) ?? []);
  return figures.length === 0 ? undefined : median(figures);
}

/** Returns the median of the rounds' ratios. */
function ratioOf(row: Row, ours: Subject, theirs: Subject): number | undefined {
  const ratios = ours.runs.flatMap((run, round) => {
    const other = theirs.runs[round];
    const [figure, peer] = [row.of(run), other && row.of(other)];
    return figure === undefined || peer === undefined ? [] : [figure / peer];
  });
  return ratios.length === 0 ? undefined : median(ratios);
}

function cellOf(figure: number | undefined): string {
  return figure === undefined ? "" : formatNumber(figure);
}
