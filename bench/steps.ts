/**
 * Measures durable steps: the cost of sleeping tasks, and the cost of a step in a long task.
 *
 *   npm run bench -- steps [--only sleeping,long] [--stores member,postgres] [--rounds 3] [--sleeping 100000] [--check]
 */
import { availableParallelism, loadavg } from "node:os";
import { parseArgs } from "node:util";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption, parseListOption } from "./command-line.ts";
import { createDatabase, type Database } from "./postgres/database.ts";
import { measureLongTask } from "./steps/long-task.ts";
import { measureSleeping } from "./steps/sleeping.ts";
import { onDatabase, type StoreUnderTest, startMember } from "./steps/stores.ts";

const PARTS = ["sleeping", "long"];
const STORES = ["member", "postgres"];

const { values } = parseArgs({
  options: {
    only: { type: "string", default: PARTS.join(",") },
    stores: { type: "string", default: STORES.join(",") },
    rounds: { type: "string", default: "3" },
    sleeping: { type: "string", default: "100000" },
    check: { type: "boolean", default: false },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const sleeping = parseIntegerOption("sleeping", values.sleeping);
if (values.only.split(",").includes("workflows")) {
  exitWithUsageError('"workflows" is a separate benchmark: run npm run bench -- workflows');
}
const only = parseListOption("only", values.only, PARTS);
const stores = parseListOption("stores", values.stores, STORES);
const missingProgram = missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

const machine = `${availableParallelism()} cores, load average ${loadavg()[0]?.toFixed(1)}`;
console.log(`${new Date().toISOString().slice(0, 10)}, ${machine}, Node ${process.version}, ${versionOf(POSTGRES)}`);
const server = await PostgresServer.start();
const admin = server.pool({ max: 1 });
const misses: string[] = [];
try {
  if (only.includes("long")) await onEachStore((store) => measureLongTask(store, rounds));
  if (only.includes("sleeping")) await onEachStore((store) => measureSleeping(store, sleeping));
} finally {
  await admin.end();
  await server.stop();
}
console.log(`\n${misses.length === 0 ? "All targets were met." : `Missed:\n${misses.join("\n")}`}`);
if (values.check && misses.length > 0) process.exitCode = 1;

function newDatabase(): Promise<Database> {
  return createDatabase(admin, server.connectionString);
}

async function onEachStore(measure: (store: StoreUnderTest) => Promise<readonly string[]>): Promise<void> {
  for (const name of stores) {
    await using store = name === "member" ? await startMember() : onDatabase(await newDatabase());
    misses.push(...(await measure(store)));
  }
}
