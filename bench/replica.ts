/**
 * Compares `quorate/replica` with PouchDB: catch-up of an empty site, reconnection and local writes. Also measures the
 * memory of a link, and the growth of the metadata over a year of daily restarts.
 *
 *   npm run bench -- replica [--check] [--only member,postgres,growth] [--records 10000,100000] [--rounds 3]
 *     [--value-bytes 256] [--batch-size 1000] [--package DIR]
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { compareAt } from "./replica/comparison.ts";
import { measureGrowth } from "./replica/growth.ts";
import { HUBS } from "./replica/hubs.ts";
import { Project } from "./replica/project.ts";

const PARTS: readonly string[] = [...HUBS, "growth"];
/** From this size on, the default is one round. */
const MANY_RECORDS = 100_000;

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    only: { type: "string", default: PARTS.join(",") },
    records: { type: "string", default: "10000,100000" },
    rounds: { type: "string" },
    "value-bytes": { type: "string", default: "256" },
    "batch-size": { type: "string", default: "1000" },
    package: { type: "string" },
  },
});
const sizes = values.records.split(",").map((text) => parseIntegerOption("records", text));
const fixedRounds = values.rounds === undefined ? undefined : parseIntegerOption("rounds", values.rounds);
const valueBytes = parseIntegerOption("value-bytes", values["value-bytes"]);
const batchSize = parseIntegerOption("batch-size", values["batch-size"]);
const only = values.only.split(",");
if (only.some((name) => !PARTS.includes(name))) {
  exitWithUsageError(`--only is "${values.only}": use some of ${PARTS.join(",")}`);
}
const hubs = HUBS.filter((name) => only.includes(name));
const missingProgram = hubs.includes("postgres") && missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

const scratch = mkdtempSync(join(tmpdir(), "quorate-bench-replica-"));
process.once("exit", () => rmSync(scratch, { recursive: true, force: true }));
console.log(describeEnvironment());
console.log(
  `Values have ${valueBytes} B. PouchDB replicates in batches of ${batchSize}, and syncs its writes to disk.`,
);
const project = await Project.create(scratch, values.package, { valueBytes, batchSize });

const misses: string[] = [];
for (const records of hubs.length > 0 ? sizes : []) {
  const rounds = fixedRounds ?? (records < MANY_RECORDS ? 3 : 1);
  misses.push(...(await compareAt(project, { records, rounds, hubs })));
}
if (only.includes("growth")) await measureGrowth(project);
console.log(`\n${misses.length === 0 ? "No target was missed." : `Missed:\n${misses.join("\n")}`}`);
if (values.check && misses.length > 0) process.exitCode = 1;
