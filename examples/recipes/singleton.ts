import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { connect, type Leadership } from "quorate";

interface Instance {
  readonly url: string;
  stop(): Promise<void>;
}

/** A service instance. Its health endpoint returns 200 only while it is the leader. */
async function serve(): Promise<Instance> {
  const q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
  const stopping = new AbortController();
  let leadership: Leadership | null = null;
  const server = createServer((_request, response) => {
    response.statusCode = leadership?.held === true ? 200 : 503;
    response.end();
  }).listen(0);
  const working = q.election("feed").keepLeading(
    async (won, signal) => {
      leadership = won;
      // Your work goes here, and runs again in each term. Pass `signal` to every call, and fence every write.
      await once(signal, "abort");
    },
    "",
    { signal: stopping.signal },
  );
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    stop: async () => {
      stopping.abort();
      await working;
      server.close();
      await q.close();
    },
  };
}

const [first, second] = [await serve(), await serve()];
const healthy = async (url: string): Promise<boolean> => (await fetch(url)).status === 200;
while (!(await healthy(first.url)) && !(await healthy(second.url))) await pause(20);
const [leader, other] = (await healthy(first.url)) ? [first, second] : [second, first];
console.log("leader healthy:", await healthy(leader.url), "- standby healthy:", await healthy(other.url));
await leader.stop();
while (!(await healthy(other.url))) await pause(20);
console.log("standby took over:", await healthy(other.url));
await other.stop();
