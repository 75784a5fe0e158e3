import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, start } from "quorate";

// A real application uses a permanent directory: start({ dataDir: "./data" }).
const dataDir = await mkdtemp(join(tmpdir(), "quorate-example-"));

{
  // An embedded member runs in a worker thread and needs no port.
  await using q = await start({ dataDir });
  console.log("visits:", await q.counter("visits").add());
  await q.lock("report").run(async (lock) => {
    await q.kv.put("report/state", "written", { lock });
  });
}

{
  // Acknowledged writes survive a restart.
  await using q = await start({ dataDir });
  console.log("visits:", await q.counter("visits").add());
  console.log("report:", (await q.kv.get("report/state"))?.value);
}
await rm(dataDir, { recursive: true });

// The same API works on a Quorate or etcd cluster.
await using q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
await q.kv.delete({ prefix: "counter/visits//" });
console.log("visits on the cluster:", await q.counter("visits").add());
console.log("status:", q.store.state.is);
