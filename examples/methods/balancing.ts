// Balances requests over three servers (processes/server.ts) in the client, and kills one.
import { connect, serviceFetch } from "quorate";
import { startStore } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { sendRequests } from "./support/requests.ts";

await using demo = new Demo();
const { url } = await startStore(demo);
await using q = await connect(url, { defaults: "0.6" });
for (const id of ["a", "b"]) await demo.start("server", url, id);
const c = await demo.start("server", url, "c");

await using call = serviceFetch(q.services, { policy: "roundRobin" });
console.log(await sendRequests(() => call("http://web/")));

await kill(c);
console.log(`killed c; the registry still lists ${(await q.services.instances("web")).map(({ id }) => id).join(", ")}`);
console.log(await sendRequests(() => call("http://web/")));
