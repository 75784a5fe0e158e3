// Reads at each consistency level from a member that has missed a write and cannot reach a majority.
import { once } from "node:events";
import { type Consistency, connect, type Quorate, QuorateError } from "quorate";
import { startCluster } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { until } from "./support/until.ts";

const levels: Record<string, Consistency> = {
  linearizable: "linearizable",
  "bounded staleness, 1 s": { maxStalenessMs: 1_000 },
  "bounded staleness, 1 h": { maxStalenessMs: 3_600_000 },
  "read your writes": "session",
  eventual: "serializable",
};

await using demo = new Demo();
const [a, b, c] = await startCluster(demo);
await using writer = await connect([a.url, b.url, c.url], { defaults: "0.6" });
await using reader = await connect(c.url, { defaults: "0.6" });

await until("the first write", () => writer.kv.put("price", "old"));
await until("c to have it", () => reader.kv.get("price"));
c.process.send("isolate");
await once(c.process, "message");
await until("the second write", () => writer.kv.put("price", "new"));
console.log('cut member c off from a and b, then changed a key from "old" to "new"');

await Promise.all([kill(a.process), kill(b.process)]);
console.log("killed a and b, so clients reach only c; a read times out after 5 s");
const rows = [row("", "the writer", "another client")];
for (const [name, level] of Object.entries(levels)) {
  rows.push(row(name, ...(await Promise.all([read(writer, level), read(reader, level)]))));
}
console.log(rows.join("\n"));

c.process.send("heal");
await a.restart();
await until("a majority", () => reader.kv.get("price"));
console.log("restarted a and reconnected c");
const values = await Promise.all(Object.values(levels).map((level) => read(reader, level)));
console.log(`  the five reads on c: ${values.join(", ")}`);

async function read(q: Quorate, consistency: Consistency): Promise<string> {
  try {
    return (await q.kv.get("price", { consistency }))?.value ?? "missing";
  } catch (error) {
    if (error instanceof QuorateError && ["TIMEOUT", "UNAVAILABLE", "NO_LEADER"].includes(error.code)) return "fails";
    throw error;
  }
}

function row(level: string, first: string, second: string): string {
  return `  ${level.padEnd(25)}${first.padEnd(13)}${second}`;
}
