/**
 * Measures lock acquire and release cycles per second on one ZooKeeper server, compared with kazoo. Each client has one
 * session, and both use the same znode layout. The server does not fsync, so that the disk does not hide the clients'
 * cost.
 *
 *     npm run bench -- zookeeper [--rounds 7] [--check]
 */
import { parseArgs } from "node:util";
import { connect, type DistributedLock } from "../src/backends/zookeeper/index.ts";
import { KAZOO, startNativeClient } from "../test/backends/zookeeper/native/client.ts";
import { LONG_TIMEOUTS, ZOOKEEPER, ZooKeeperServer } from "../test/backends/zookeeper/server.ts";
import { missing } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { median } from "./median.ts";
import { formatNumber, table } from "./table.ts";

async function rate(lock: DistributedLock, contenders: number): Promise<number> {
  const start = performance.now();
  let cycles = 0;
  const contend = async (): Promise<void> => {
    while (performance.now() - start < 1_000) await lock.run(async () => cycles++);
  };
  await Promise.all(Array.from({ length: contenders }, contend));
  return (1_000 * cycles) / (performance.now() - start);
}

const { values } = parseArgs({ options: { rounds: { type: "string", default: "7" }, check: { type: "boolean" } } });
const rounds = parseIntegerOption("rounds", values.rounds);
const missingProgram = missing(ZOOKEEPER) || missing(KAZOO);
if (missingProgram) exitWithUsageError(missingProgram);

const server = await ZooKeeperServer.standalone("forceSync=no");
const kazoo = startNativeClient("kazoo", server.address);
try {
  await using q = await connect(server.url, { ...LONG_TIMEOUTS, dialect: "kazoo" });
  const rows = [["contenders", "Quorate/s", "kazoo/s", "ratio", "target: 1"]];
  for (const contenders of [1, 8, 64]) {
    const ours: number[] = [];
    const theirs: number[] = [];
    for (let round = 0; round <= rounds; round++) {
      ours.push(await rate(q.lock("quorate"), contenders));
      theirs.push(Number(await kazoo.call("rate", "kazoo", contenders)));
    }
    // Round 0 is the warm-up.
    const [ourRate, theirRate] = [median(ours.slice(1)), median(theirs.slice(1))];
    const met = ourRate >= theirRate;
    rows.push([
      String(contenders),
      ...[ourRate, theirRate, ourRate / theirRate].map(formatNumber),
      met ? "met" : "MISSED",
    ]);
    if (values.check && !met) process.exitCode = 1;
  }
  console.log(table(rows));
} finally {
  await kazoo.stop();
  await server.remove();
}
