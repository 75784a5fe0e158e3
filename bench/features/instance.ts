/** One process of a subject. The caller's runs the workload, and pauses around each row so that run.ts can take its readings. */
import { EventEmitter, once } from "node:events";
import type { Socket } from "node:net";
import pg from "pg";
import { startDbos } from "./dbos.ts";
import type { Measure, Progress, Request, Setup } from "./plan.ts";
import { startQuorate } from "./quorate.ts";

/** An uncounted run of this share of the size compiles the code of the client and of the server. */
const WARM_UP_SHARE = 0.05;

const setup = JSON.parse(process.argv[2] ?? "") as Setup;
const traffic = { statements: 0, bytes: 0 };
const requests = new EventEmitter();

process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
countTraffic();
const engine = await (setup.engine === "dbos" ? startDbos : startQuorate)(setup);
process.on("message", (request: Request) => {
  if (request === "traffic") process.send?.(traffic);
  else if (request === "continue") requests.emit(request);
  else void run(request.size);
});
process.send?.("ready");

async function report(progress: Progress): Promise<void> {
  process.send?.(progress);
  await once(requests, "continue");
}

async function run(size: number): Promise<void> {
  const measure: Measure = async (row, items, work) => {
    await report({ type: "begin", commits: await engine.commits() });
    const from = performance.now();
    await work();
    await report({ type: "end", row, items, ms: performance.now() - from, commits: await engine.commits() });
  };
  await engine.run(Math.ceil(WARM_UP_SHARE * size), async (_row, _items, work) => {
    await work();
  });
  await engine.run(size, measure);
  process.send?.({ type: "done" } satisfies Progress);
}

function countTraffic(): void {
  type Method = (this: { readonly connection: { readonly stream: Socket } }, ...args: unknown[]) => unknown;
  const prototype = pg.Client.prototype as unknown as { query: Method };
  const { query } = prototype;
  const followed = new WeakSet<Socket>();
  prototype.query = function (...args): unknown {
    const { stream } = this.connection;
    if (!followed.has(stream)) followed.add(stream.on("data", ({ length }) => (traffic.bytes += length)));
    traffic.statements += 1;
    return query.apply(this, args);
  };
}
