/**
 * Measures `partitions.call()` and `run()` over HTTP: their cost, what more owners gain, a rolling deploy and a crash.
 * Needs cgroup v1 and, usually, root. bench/README.md describes the method.
 *
 *   npm run bench -- partitions [--store member] [--only cost,scale,deploy,kill] [--rounds 3] [--seconds 3] [--quota 20] [--check]
 */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { COUNT, callRoom, countWhile, keyOf, textOf } from "../test/coordination/room-owner.ts";
import { connectTo, RoomProcess } from "../test/coordination/room-process.ts";
import { STORES } from "../test/coordination/room-stores.ts";
import { callInLoops } from "./closed-loop.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { median } from "./median.ts";
import { CpuGroup, PERIOD_MS } from "./scale-out/cpu-group.ts";
import { formatNumber, markdownTable } from "./table.ts";

interface Row {
  readonly workload: string;
  readonly result: string;
  readonly target: string;
  readonly isMet: boolean;
}

const WORKLOADS = { cost: measureCost, scale: measureScale, deploy: measureDeploy, kill: measureKill };
const OWNERS = 4;
/** An owner under a quota can be slow to renew its session. */
const LONG_TTL_MS = 30_000;
const SHORT_TTL_MS = 3_000;
const COST_CALLERS = 8;
const CALLS_PER_BLOCK = 500;
const BLOCKS_PER_ROUND = 10;
/** A busy Node server accepts one connection in each event-loop iteration, so many more callers would time out. */
const CALLERS_PER_OWNER = 16;
const WARM_UP_MS = 2_000;
const SETTLE_MS = 1_000;
/** Below this share of throttled periods, the quotas were not the limit. */
const MIN_THROTTLED = 0.7;

const { values } = parseArgs({
  options: {
    store: { type: "string", default: "member" },
    only: { type: "string", default: Object.keys(WORKLOADS).join() },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "3" },
    quota: { type: "string", default: "20" },
    check: { type: "boolean", default: false },
  },
});
const kind = choose("store", STORES, values.store);
const workloads = values.only.split(",").map((name) => choose("only", WORKLOADS, name));
const rounds = parseIntegerOption("rounds", values.rounds);
const windowMs = 1000 * parseIntegerOption("seconds", values.seconds);
const quota = parseIntegerOption("quota", values.quota, 100 / PERIOD_MS);
const missingProgram = kind.missing();
if (missingProgram !== false) exitWithUsageError(missingProgram);
process.setMaxListeners(0);

console.log(`${describeEnvironment()}, store: ${values.store}`);
await using store = await kind.start();
await using q = await connectTo(store.url);
const rows: Row[] = [];
for (const measure of workloads) {
  for (const row of await measure()) {
    console.error(`${row.workload}: ${row.result}`);
    rows.push(row);
  }
}
const cells = rows.map(({ workload, result, target, isMet }) => [workload, result, target, isMet ? "met" : "missed"]);
console.log(`\n${markdownTable([["Workload", "Result", "Target", "Verdict"], ...cells])}\n`);
if (values.check && rows.some(({ isMet }) => !isMet)) process.exitCode = 1;

function choose<T>(option: string, choices: Readonly<Record<string, T>>, name: string): T {
  return choices[name] ?? exitWithUsageError(`--${option} has "${name}": use ${Object.keys(choices).join(", ")}`);
}

async function measureCost(): Promise<Row[]> {
  using owner = (await RoomProcess.start(store.url)).own("cost", LONG_TTL_MS);
  const rooms = q.partitions("cost", { count: COUNT });
  await keyOf(rooms, owner.url, COUNT);
  const post = async (key: string, signal: AbortSignal | null): Promise<string> =>
    await textOf(await fetch(`${owner.url}/cost/nothing/${key}`, { method: "POST", signal }));
  const subjects = [
    (key: string) => post(key, null),
    (key: string) => post(key, new AbortController().signal),
    (key: string) => callRoom(rooms, "nothing", key),
    (key: string) => callRoom(rooms, "nothing", key, { idempotent: true }),
  ].map((call) => ({ call, micros: [] as number[] }));
  let requests = 0;
  const countRequest = (): void => void (requests += 1);
  subscribe("quorate:call", countRequest);
  // The blocks below zero warm up.
  for (let block = -BLOCKS_PER_ROUND; block < rounds * BLOCKS_PER_ROUND; block++) {
    for (const { call, micros } of block % 2 === 0 ? subjects : subjects.toReversed()) {
      const before = process.cpuUsage();
      let next = 0;
      const caller = async (): Promise<void> => {
        while (next < CALLS_PER_BLOCK) await call(`room-${next++}`);
      };
      await Promise.all(Array.from({ length: COST_CALLERS }, caller));
      const { user, system } = process.cpuUsage(before);
      if (block >= 0) micros.push((user + system) / CALLS_PER_BLOCK);
    }
  }
  unsubscribe("quorate:call", countRequest);
  // Means, because one block pays for the garbage of several.
  const [plain = 0, abortable = 0, ...routed] = subjects.map(
    ({ micros }) => micros.reduce((sum, each) => sum + each) / micros.length,
  );
  return [
    ...routed.map((micros, at) => ({
      workload: `${at === 0 ? "A routed call" : "An idempotent call"}, CPU time to a plain \`fetch\``,
      result: `${(micros / plain).toFixed(2)} (${micros.toFixed(0)} to ${plain.toFixed(0)} µs; ${abortable.toFixed(0)} µs with a signal)`,
      target: "At most 1.2",
      isMet: micros / plain <= 1.2,
    })),
    { workload: "Their requests to the store", result: `${requests}`, target: "None", isMet: requests === 0 },
  ];
}

async function measureScale(): Promise<Row[]> {
  using cleanup = new DisposableStack();
  const owners: { owner: RoomProcess; group: CpuGroup }[] = [];
  while (owners.length < OWNERS) {
    const group = new CpuGroup();
    const owner = cleanup.use(await group.spawning(() => RoomProcess.start(store.url)));
    owners.push({ owner: owner.own("four", LONG_TTL_MS), group });
  }
  owners[0]?.owner.own("one", LONG_TTL_MS);
  const fleets = [owners.slice(0, 1), owners].map((members) => {
    const rooms = q.partitions(members.length === 1 ? "one" : "four", { count: COUNT });
    const call = (): Promise<string> => callRoom(rooms, "compute", `room-${Math.floor(Math.random() * 1e9)}`);
    return { members, rooms, call, rates: [] as number[] };
  });
  for (const { members, rooms, call } of fleets) {
    for (const { owner } of members) await keyOf(rooms, owner.url, COUNT / members.length);
    await callInLoops(CALLERS_PER_OWNER * members.length, performance.now(), WARM_UP_MS, call);
  }
  for (const { group } of owners) group.limit(quota);
  for (let round = 0; round < rounds; round++) {
    for (const { members, rooms, call, rates } of round % 2 === 0 ? fleets : fleets.toReversed()) {
      const periods = (): number => members.reduce((sum, { group }) => sum + group.throttledPeriods(), 0);
      const [before, startedAt] = [periods(), performance.now()];
      const { count } = await callInLoops(CALLERS_PER_OWNER * members.length, startedAt + SETTLE_MS, windowMs, call);
      const throttled = ((periods() - before) * PERIOD_MS) / (performance.now() - startedAt) / members.length;
      rates.push((1000 * count) / windowMs);
      if (throttled < MIN_THROTTLED)
        console.error(`The quota was not the only limit of "${rooms.name}": use an idle machine, or lower --quota.`);
    }
  }
  for (const { group } of owners) group.limit(null);
  const [one = 0, four = 0] = fleets.map(({ rates }) => median(rates));
  const result = `${(four / one).toFixed(2)} (${formatNumber(four)} to ${formatNumber(one)} calls a second)`;
  return [{ workload: "Four owners, rate to one owner's", result, target: "At least 3.5", isMet: four / one >= 3.5 }];
}

async function measureDeploy(): Promise<Row[]> {
  using cleanup = new DisposableStack();
  const rooms = q.partitions("deploy", { count: COUNT });
  const join = async (): Promise<RoomProcess> => {
    const owner = cleanup.use(await RoomProcess.start(store.url)).own(rooms.name, LONG_TTL_MS);
    await keyOf(rooms, owner.url);
    return owner;
  };
  const old: RoomProcess[] = [];
  while (old.length < OWNERS) old.push(await join());
  const { calls, failures, miscounted, longestMs } = await countWhile(rooms, false, async () => {
    for (const owner of old) await join().then(() => owner.stop());
  });
  for (const failure of new Set(failures)) console.error(`A call failed: ${failure}`);
  if (miscounted.length > 0) console.error(`Counts were lost or repeated: ${miscounted.join(", ")}`);
  return [
    {
      workload: "A rolling deploy of four owners, failed calls",
      result: `${failures.length} of ${formatNumber(calls)} (the longest took ${longestMs.toFixed(0)} ms)`,
      target: "None",
      isMet: failures.length === 0 && miscounted.length === 0,
    },
  ];
}

async function measureKill(): Promise<Row[]> {
  const rooms = q.partitions("kill", { count: COUNT });
  using survivor = (await RoomProcess.start(store.url)).own(rooms.name, SHORT_TTL_MS);
  await keyOf(rooms, survivor.url);
  const { failures, longestMs } = await countWhile(rooms, true, async () => {
    for (let round = 0; round < rounds; round++) {
      using victim = (await RoomProcess.start(store.url)).own(rooms.name, SHORT_TTL_MS);
      await keyOf(rooms, victim.url, COUNT / 2);
      // The kills are spread over a third of the TTL, the time between two renewals of the session.
      await delay((SHORT_TTL_MS / 3) * (1 + round / rounds));
      victim.signal("SIGKILL");
      await keyOf(rooms, survivor.url, COUNT);
    }
  });
  for (const failure of new Set(failures)) console.error(`A call failed: ${failure}`);
  return [
    {
      workload: "The longest wait after a kill, with a TTL of 3 s",
      result: `${(longestMs / 1000).toFixed(2)} s`,
      target: "At most 4 s",
      isMet: longestMs <= SHORT_TTL_MS + 1_000 && failures.length === 0,
    },
  ];
}
