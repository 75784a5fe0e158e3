/**
 * Compares two-phase and three-phase commit across PostgreSQL, MariaDB and a three-member Quorate cluster with the same
 * writes without a transaction. All writes are durable.
 *
 *     npm run bench -- transactions [--check] [--seconds 5] [--repeat 3] [--in-flight 1,16,128]
 *       [--only "PostgreSQL and MariaDB"]
 *     npm run bench -- transactions --protocols [--check]      only 2PC against 3PC, over all three stores, in short runs
 *
 * "Prepared and committed by hand" runs both phases without recording a decision, so the difference from 2PC is the
 * coordinator's cost. Runs alternate between the variants, and the median is reported.
 */
import { parseArgs } from "node:util";
import { connect } from "../src/api/connect.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { MARIADB, MariadbServer } from "../test/support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { measureLoops, type Sample } from "./sample.ts";
import { formatNumber, table } from "./table.ts";
import {
  BASELINE_METHODS,
  coordinated,
  ROWS,
  type Servers,
  storesOf,
  type TargetStore,
  type WriteMethod,
} from "./transactions/methods.ts";

/** The size of each connection pool: one connection per transaction in flight, plus a few spare. */
const CONNECTIONS = ROWS + 8;
/** The minimum throughput of 3PC, relative to 2PC. */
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
const seconds = parseIntegerOption("seconds", values.seconds ?? (values.protocols ? "2" : "5"));
const only = values.only ?? (values.protocols ? ALL_THREE : "");
const repeat = parseIntegerOption("repeat", values.repeat);
const inFlight = values["in-flight"].split(",").map((text) => parseIntegerOption("in-flight", text));
if (Math.max(...inFlight) > ROWS)
  exitWithUsageError(`--in-flight is "${values["in-flight"]}": use numbers up to ${ROWS}`);

console.log(`${describeEnvironment()}\n${versionOf(POSTGRES)}; ${versionOf(MARIADB)}`);
/** Cleanup functions, which run in reverse order. */
const cleanups: (() => Promise<unknown>)[] = [];
try {
  const servers = await startAll();
  const [postgres, mariadb, quorate] = storesOf(servers) as [TargetStore, TargetStore, TargetStore];
  const groups = [
    [postgres, mariadb],
    [postgres, quorate],
    [mariadb, quorate],
    [postgres, mariadb, quorate],
  ];
  const selected = groups.filter((stores) => nameOf(stores).includes(only));
  if (selected.length === 0) exitWithUsageError(`--only is "${only}": use parts of ${groups.map(nameOf).join(", ")}`);
  const [twoPhase, threePhase] = [coordinated(servers.q, "2pc"), coordinated(servers.q, "3pc")];
  const methods = [...(values.protocols ? [] : BASELINE_METHODS), twoPhase, threePhase];
  for (const stores of selected) {
    for (const count of inFlight) {
      const samples = await runAlternating(stores, methods, count);
      report(stores, count, samples);
      const ratio = (samples.get(threePhase) as Sample).perSecond / (samples.get(twoPhase) as Sample).perSecond;
      const met = ratio >= TARGET;
      console.log(`3PC / 2PC: ${formatNumber(ratio)}, target at least ${TARGET}: ${met ? "met" : "MISSED"}`);
      if (values.check && !met) process.exitCode = 1;
    }
  }
} finally {
  for (const stop of cleanups.reverse()) await stop();
}

async function startAll(): Promise<Servers> {
  const cluster = await ClusterUnderTest.start({ target: "quorate" });
  cleanups.push(() => cluster.stop());
  const postgresServer = await PostgresServer.start({ preparedTransactions: 2 * ROWS });
  cleanups.push(() => postgresServer.stop());
  const mariadbServer = await MariadbServer.start({ flags: [`--max-connections=${2 * ROWS}`] });
  cleanups.push(() => mariadbServer.stop());
  const postgres = postgresServer.pool({ max: CONNECTIONS });
  cleanups.push(() => postgres.end());
  const mariadb = mariadbServer.pool({ connectionLimit: CONNECTIONS });
  cleanups.push(() => mariadb.end());
  const rows = Array.from({ length: ROWS }, (_, row) => `(${row}, 0)`).join(", ");
  for (const statement of [
    "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
    `INSERT INTO accounts VALUES ${rows}`,
  ]) {
    await postgres.query(statement);
    await mariadb.query(statement);
  }
  const q = await connect((await cluster.leader()).endpoint);
  cleanups.push(() => q.close());
  return { q, postgres, mariadb };
}

/** Runs the methods in alternation, and returns each method's run with the median rate. */
async function runAlternating(
  stores: readonly TargetStore[],
  methods: readonly WriteMethod[],
  count: number,
): Promise<ReadonlyMap<WriteMethod, Sample>> {
  const runs = new Map<WriteMethod, Sample[]>();
  for (let repetition = 1; repetition <= repeat; repetition++) {
    for (const method of methods) {
      const write = method.of(stores);
      if (write === null) continue;
      const loops = Array.from({ length: count }, (_, row) => async () => {
        await write(row);
      });
      const sample = await measureLoops(loops, seconds);
      runs.set(method, [...(runs.get(method) ?? []), sample]);
      console.error(
        `${nameOf(stores)}, ${count} at once, turn ${repetition}, ${method.name}: ${formatNumber(sample.perSecond)}`,
      );
    }
  }
  return new Map(
    [...runs].map(([method, samples]) => {
      const sorted = samples.toSorted((a, b) => a.perSecond - b.perSecond);
      return [method, sorted[sorted.length >> 1] as Sample];
    }),
  );
}

function report(stores: readonly TargetStore[], count: number, samples: ReadonlyMap<WriteMethod, Sample>): void {
  const [base] = samples.values();
  const rows = [...samples].map(([{ name }, sample]) => [
    name,
    formatNumber(sample.perSecond),
    formatNumber(sample.p50Ms),
    formatNumber(sample.p99Ms),
    base === undefined ? "" : formatNumber(sample.perSecond / base.perSecond),
  ]);
  console.log(
    `\n${table([[`${nameOf(stores)}, ${count} at once`, "a second", "50 %, ms", "99 %, ms", "ratio"], ...rows])}`,
  );
}

function nameOf(stores: readonly TargetStore[]): string {
  return stores.length === 3 ? ALL_THREE : stores.map(({ name }) => name).join(" and ");
}
