// Spreads keys over four cache servers (processes/server.ts), kills one, and counts the cache misses.
import { crc32 } from "node:zlib";
import { connect, ring } from "quorate";
import { startStore } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { until } from "./support/until.ts";

await using demo = new Demo();
const { url } = await startStore(demo);
await using q = await connect(url, { defaults: "0.6" });
for (const id of ["a", "b", "c"]) await demo.start("server", url, id);
const d = await demo.start("server", url, "d");
const keys = Array.from({ length: 200 }, (_, n) => `user/${n}`);

async function readAll(): Promise<string> {
  const servers = await q.services.instances("web");
  const placement = ring(servers, { points: 1_024 });
  const owners: string[] = [];
  let misses = 0;
  for (const key of keys) {
    const server = servers.find(({ id }) => id === placement.locate(key)?.id);
    if (server === undefined) throw new Error("no server is registered");
    const response = await fetch(`http://${server.address}:${server.port}/${key}`);
    if (response.headers.get("x-cache") === "miss") misses++;
    owners.push(await response.text());
  }
  const shares = servers.map(({ id }) => `${id} ${owners.filter((owner) => owner === id).length}`);
  return `${keys.length} keys (${shares.join(", ")}): ${misses} cache misses`;
}

await readAll(); // Fills the caches.
console.log(await readAll());

await kill(d);
console.log("killed d; its registration expires within 10 s");
await until("d to expire", async () => (await q.services.instances("web")).length === 3);
console.log(await readAll());
console.log(
  `hash(key) % servers would have moved ${keys.filter((key) => crc32(key) % 4 !== crc32(key) % 3).length} keys`,
);
