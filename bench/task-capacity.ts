/**
 * Prints how many finished tasks a member with default flags holds before it refuses writes.
 * Run it with `node bench/task-capacity.ts [OLD_SPACE_MIB...]`.
 */
import assert from "node:assert/strict";
import { connect } from "../src/api/connect.ts";
import { hasCode } from "../src/client/context/operation-context.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { eventually } from "../test/support/eventually.ts";

const BATCH = 200;

async function measure(heapMib: number, inputBytes: number): Promise<number> {
  const env = { NODE_OPTIONS: `--max-old-space-size=${heapMib} --max-semi-space-size=8` };
  const cluster = await ClusterUnderTest.start({ size: 1, env });
  const q = await connect(cluster.endpoints, { timeoutMs: 60_000 });
  const member = cluster.member(0);
  const type = q.tasks.define("send-email", (_: string) => "r".repeat(10));
  let finished = 0;
  const fill = async (): Promise<never> => {
    for (;;) {
      const tasks = await type.submitAll(Array.from({ length: BATCH }, () => ({ input: "i".repeat(inputBytes) })));
      await Promise.all(tasks.map((task) => task.result()));
      finished += BATCH;
    }
  };
  // Workers keep retrying in a full store, so only the member's log shows the end.
  const full = eventually("a full store", () => assert.match(member.log, /memory is full/), { withinMs: 3_600_000 });
  try {
    type.start({ concurrency: BATCH });
    await Promise.race([full, fill().catch((error) => (hasCode(error, "NO_SPACE") ? full : Promise.reject(error)))]);
    return finished;
  } finally {
    await q.close();
    await cluster.stop();
  }
}

for (const heapMib of process.argv.length > 2 ? process.argv.slice(2).map(Number) : [64, 288]) {
  for (const input of [100, 2_000])
    console.log(JSON.stringify({ heapMib, input, tasks: await measure(heapMib, input) }));
}
