/**
 * Compares five-step workflows with DBOS's. Each caller starts a workflow and waits for its result before it starts the
 * next. Callers and worker share this process and one instance of the library.
 */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { median } from "../median.ts";
import type { Database } from "../postgres/database.ts";
import { measure, type Run } from "../postgres/workloads.ts";
import { formatNumber, table } from "../table.ts";
import { TEXT } from "../work/subject.ts";
import { type Client, dbosDirect, dbosQueued, quorate, STEP_NAMES, type Subject } from "./subjects.ts";

const MIN_RATIO = 1.5;
const PEERS = [dbosDirect, dbosQueued];
/** The target applies to throughput. A single caller shows the latency. */
const LOADS = [
  { callers: 128, workflows: 768, hasTarget: true },
  { callers: 32, workflows: 480, hasTarget: true },
  { callers: 8, workflows: 200, hasTarget: true },
  { callers: 1, workflows: 30, hasTarget: false },
] as const;

type Load = (typeof LOADS)[number];

/** Prints the results, and returns the targets that were missed. */
export async function compareWorkflows(createDatabase: () => Promise<Database>, rounds: number): Promise<string[]> {
  const runs: { readonly subject: Subject; readonly load: Load; readonly run: Run }[] = [];
  for (let round = 1; round <= rounds; round++) {
    for (const subject of [quorate, ...PEERS]) {
      await using database = await createDatabase();
      await using client = await subject.connect(database, LOADS[0].callers);
      // Opens the connections, and in the first round also lets V8 compile the library.
      await runAll(client, round === 1 ? LOADS[0] : { ...LOADS[0], workflows: LOADS[0].callers });
      for (const load of LOADS) {
        const run = await measure(database, load.workflows, () => runAll(client, load));
        runs.push({ subject, load, run });
        console.error(
          `workflows, round ${round}, ${subject.name}, ${load.callers} at once: ${formatNumber(run.value)}/s`,
        );
      }
    }
  }
  return LOADS.flatMap((load) => {
    const medianOf = (subject: Subject, field: keyof Run): number =>
      median(runs.filter((each) => each.subject === subject && each.load === load).map(({ run }) => run[field]));
    const ratioTo = (peer: Subject): number => medianOf(quorate, "value") / medianOf(peer, "value");
    const rows = [quorate, ...PEERS].map((subject) => [
      subject.name,
      ...(["value", "clientUs", "serverUs"] as const).map((field) => formatNumber(medianOf(subject, field))),
      ...(subject === quorate ? [] : [ratioTo(subject).toFixed(2), load.hasTarget ? `≥ ${MIN_RATIO}` : ""]),
    ]);
    const title = `five-step workflows, ${load.callers} at once`;
    console.log(`\n${table([[title, "workflows/s", "client µs", "server µs", "Quorate / peer", "target"], ...rows])}`);
    const ratio = Math.min(...PEERS.map(ratioTo));
    return load.hasTarget && !(ratio >= MIN_RATIO) ? [`${title}: ${ratio.toFixed(2)} times DBOS`] : [];
  });
}

async function runAll(client: Client, { callers, workflows }: { callers: number; workflows: number }): Promise<void> {
  let next = 0;
  const call = async (): Promise<void> => {
    for (let n = next++; n < workflows; n = next++) {
      assert.equal((await client.run({ n, text: TEXT })).n, n + STEP_NAMES.length);
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  while (!(await client.isDrained())) await delay(1);
}
