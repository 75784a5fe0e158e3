/**
 * Two-phase and three-phase commit across PostgreSQL, MariaDB and a three-member Quorate cluster, compared with the same
 * writes without a transaction. All writes are durable.
 *
 *   npm run bench -- transactions [--check] [--seconds 5] [--repeat 3] [--in-flight 1,16,128] [--only "PostgreSQL and MariaDB"]
 *   npm run bench -- transactions --protocols [--check]      only 2PC against 3PC, over all three stores, in short runs
 *
 * "Prepared and committed by hand" runs both phases without recording a decision, so the difference from 2PC is the
 * coordinator's cost. Runs alternate between the variants, and the median counts.
 */
import { parseArgs } from "node:util";
import { connect } from "../src/client/api/connect.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { MARIADB, MariadbServer } from "../test/support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { versionOf } from "../test/support/programs.ts";
import { refuse, wholeNumber } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { timed } from "./recipes/measures.ts";
import type { Sample } from "./sample.ts";
import { figure, table } from "./table.ts";
import { coordinated, type Place, placesOf, ROWS, type Servers, WAYS, type Way } from "./transactions/methods.ts";

/** Of each pool: each under way has one, and a few are left. */
const CONNECTIONS = ROWS + 8;
/** The least throughput of 3PC, relative to 2PC. */
const TARGET = 0.5;
const ALL_THREE = "all three stores";

const { values } = parseArgs({
  options: {
    seconds: { type: "string" },
    repeat: { type: "string", default: "3" },
    "in-flight": { type: "string", default: "1,16,128" },
    only: { type: "string" },
    protocols: { type: "boolean", default: false },
    check: { type: "boolean", default: false },
  },
});
const seconds = wholeNumber("seconds", values.seconds ?? (values.protocols ? "2" : "5"));
const only = values.only ?? (values.protocols ? ALL_THREE : "");
const repeat = wholeNumber("repeat", values.repeat);
const inFlight = values["in-flight"].split(",").map((text) => wholeNumber("in-flight", text));
if (Math.max(...inFlight) > ROWS) refuse(`--in-flight is "${values["in-flight"]}": use numbers up to ${ROWS}`);

console.log(`${describeEnvironment()}\n${versionOf(POSTGRES)}; ${versionOf(MARIADB)}`);
/** To be ended, the last one first. */
const started: (() => Promise<unknown>)[] = [];
try {
  const servers = await startAll();
  const [postgres, mariadb, quorate] = placesOf(servers) as [Place, Place, Place];
  const groups = [
    [postgres, mariadb],
    [postgres, quorate],
    [mariadb, quorate],
    [postgres, mariadb, quorate],
  ];
  const wanted = groups.filter((places) => nameOf(places).includes(only));
  if (wanted.length === 0) refuse(`--only is "${only}": use parts of ${groups.map(nameOf).join(", ")}`);
  const [twoPhase, threePhase] = [coordinated(servers.q, "2pc"), coordinated(servers.q, "3pc")];
  const ways = [...(values.protocols ? [] : WAYS), twoPhase, threePhase];
  for (const places of wanted) {
    for (const count of inFlight) {
      const samples = await inTurns(places, ways, count);
      report(places, count, samples);
      const ratio = (samples.get(threePhase) as Sample).perSecond / (samples.get(twoPhase) as Sample).perSecond;
      const met = ratio >= TARGET;
      console.log(`3PC / 2PC: ${figure(ratio)}, target at least ${TARGET}: ${met ? "met" : "MISSED"}`);
      if (values.check && !met) process.exitCode = 1;
    }
  }
} finally {
  for (const stop of started.reverse()) await stop();
}

async function startAll(): Promise<Servers> {
  const cluster = await ClusterUnderTest.start({ target: "quorate" });
  started.push(() => cluster.stop());
  const postgresServer = await PostgresServer.start({ preparedTransactions: 2 * ROWS });
  started.push(() => postgresServer.stop());
  const mariadbServer = await MariadbServer.start({ flags: [`--max-connections=${2 * ROWS}`] });
  started.push(() => mariadbServer.stop());
  const postgres = postgresServer.pool({ max: CONNECTIONS });
  started.push(() => postgres.end());
  const mariadb = mariadbServer.pool({ connectionLimit: CONNECTIONS });
  started.push(() => mariadb.end());
  const rows = Array.from({ length: ROWS }, (_, row) => `(${row}, 0)`).join(", ");
  for (const statement of [
    "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
    `INSERT INTO accounts VALUES ${rows}`,
  ]) {
    await postgres.query(statement);
    await mariadb.query(statement);
  }
  const q = await connect((await cluster.leader()).endpoint);
  started.push(() => q.close());
  return { q, postgres, mariadb };
}

/** The run in the middle of each way, by its rate. */
async function inTurns(
  places: readonly Place[],
  ways: readonly Way[],
  count: number,
): Promise<ReadonlyMap<Way, Sample>> {
  const runs = new Map<Way, Sample[]>();
  for (let turn = 1; turn <= repeat; turn++) {
    for (const way of ways) {
      const act = way.of(places);
      if (act === null) continue;
      const loops = Array.from({ length: count }, (_, row) => async () => void (await act(row)));
      const sample = await timed(loops, seconds);
      runs.set(way, [...(runs.get(way) ?? []), sample]);
      console.error(`${nameOf(places)}, ${count} at once, turn ${turn}, ${way.name}: ${figure(sample.perSecond)}`);
    }
  }
  return new Map(
    [...runs].map(([way, samples]) => {
      const sorted = samples.toSorted((a, b) => a.perSecond - b.perSecond);
      return [way, sorted[sorted.length >> 1] as Sample];
    }),
  );
}

function report(places: readonly Place[], count: number, samples: ReadonlyMap<Way, Sample>): void {
  const [base] = samples.values();
  const rows = [...samples].map(([{ name }, sample]) => [
    name,
    figure(sample.perSecond),
    figure(sample.p50Ms),
    figure(sample.p99Ms),
    base === undefined ? "" : figure(sample.perSecond / base.perSecond),
  ]);
  console.log(
    `\n${table([[`${nameOf(places)}, ${count} at once`, "a second", "50 %, ms", "99 %, ms", "ratio"], ...rows])}`,
  );
}

function nameOf(places: readonly Place[]): string {
  return places.length === 3 ? ALL_THREE : places.map(({ name }) => name).join(" and ");
}
