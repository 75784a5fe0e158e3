import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { connect, type Leadership, type Quorate, QuorateError } from "quorate";

/** Runs `work` whenever this instance is the leader, until `signal` aborts. */
async function whileLeading(
  q: Quorate,
  name: string,
  work: (leadership: Leadership) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      await q.election(name).run(work, "", { signal });
    } catch (error) {
      // Campaign again after a Quorate error, such as lost leadership. Rethrow application errors.
      if (!(error instanceof QuorateError)) throw error;
      if (!signal.aborted) await pause(1_000, undefined, { signal }).catch(() => undefined);
    }
  }
}

interface Instance {
  readonly url: string;
  stop(): Promise<void>;
}

/** A service instance. Its health endpoint returns 200 only while it is the leader. */
async function serve(): Promise<Instance> {
  const q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379", { defaults: "0.8" });
  const stopping = new AbortController();
  let leadership: Leadership | null = null;
  const server = createServer((_request, response) => {
    response.statusCode = leadership?.held === true ? 200 : 503;
    response.end();
  }).listen(0);
  const working = whileLeading(
    q,
    "feed",
    async (won) => {
      leadership = won;
      const either = AbortSignal.any([won.signal, stopping.signal]);
      // Your work goes here. Pass `either` to every call, and guard or fence every write.
      if (!either.aborted) await once(either, "abort");
    },
    stopping.signal,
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
