/** `spare-capacity.slow.test.ts` for a real server: every kind of condition once, briefly and in real time. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Conditions, KINDS, seeds } from "./conditions.ts";

export const CONNECT = { connectTimeoutMs: 60_000 };
const BOUNDS = { kinds: KINDS, maxPhaseMs: 3_000, maxPerSecond: 40, maxBurst: 200, timeoutsMs: [5_000, 8_000] };
/** The time that the server and a loaded machine may add to a call. */
const OVERHEAD_MS = 3_000;
export const BODY = "x".repeat(2_000);

/** @param requests the most round trips that a call needs, including those of a new connection */
export async function checkSpareCapacity(link, client, requests: number, call, bounds = {}): Promise<void> {
  let index = 0;
  try {
    await Promise.all(Array.from({ length: 8 }, () => call(index++, { timeoutMs: 60_000 })));
    for (const seed of seeds(1)) {
      const conditions = new Conditions(seed, { ...BOUNDS, maxLatencyMs: 1_800 / requests, ...bounds });
      link.apply(conditions);
      for (const { at, ms } of conditions.stalls)
        setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms), at);
      const start = performance.now();
      const [timely, lost] = [[], []];
      const calls = conditions.calls.map(async (planned) => {
        await sleep(planned.at);
        const { timeoutMs } = planned;
        const isTimely = conditions.plainMs(performance.now() - start, requests) + OVERHEAD_MS < timeoutMs;
        if (isTimely) timely.push(planned);
        await call(index++, { timeoutMs }).catch((error) => isTimely && lost.push({ ...planned, error }));
      });
      await Promise.all(calls);
      if (lost.length > 0) assert.fail(`${conditions.describeLoss(lost)}: ${lost[0].error}`);
      assert.ok(timely.length > 0, conditions.description);
    }
  } finally {
    link.apply(null);
    await client.close();
  }
}

export const putOn = (q) => (index, options) => q.kv.put(`key/${index}`, BODY, options);
export const lockOn = (q) => (index, options) => q.lock(`lock-${index}`).run(() => undefined, options);
