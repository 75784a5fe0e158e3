/** Tests a server that restarts with its data while clients hold locks and wait for them. */
import assert from "node:assert/strict";
import type { SuiteContext } from "./context.ts";
import { acquire, assertIncreasing, EXCLUSIVE, LIMIT, roundTrips } from "./steps.ts";

export function restart(suite: SuiteContext): void {
  suite.test(
    "lock",
    "clients recover from a server restart, and locks and fencing tokens survive it if the backend declares that guarantee",
    async (name, t) => {
      await using holder = await suite.connect();
      await using waiter = await suite.connect();
      const releasedFence = await holder.lock(`${name}-2`).run(async ({ fence }) => fence, LIMIT);
      if (suite.has("counter")) await holder.counter(name).add(7, LIMIT);
      const contests = await Promise.all(
        EXCLUSIVE.filter((kind) => suite.has(kind)).map(async (kind) => {
          const hold = await acquire(holder, kind, `${name}-${kind}`);
          const waiting = acquire(waiter, kind, `${name}-${kind}`, {}).then(({ fence }) => ({
            fence,
            overlapped: hold.held,
          }));
          return { hold, waiting };
        }),
      );
      await roundTrips(waiter);
      const { fenceSurvivesRestart } = holder.capabilities;
      t.diagnostic(`fenceSurvivesRestart: ${fenceSurvivesRestart}`);

      await suite.server.restart();

      await using reacquired = await acquire(holder, "lock", `${name}-2`);
      await roundTrips(waiter);
      for (const { hold, waiting } of contests) {
        await hold.release(LIMIT);
        const { fence, overlapped } = await waiting;
        if (!fenceSurvivesRestart) continue;
        assert.equal(overlapped, false, `${hold.what} had two holders`);
        assertIncreasing(hold.fence, fence);
      }
      if (!fenceSurvivesRestart) return;
      assertIncreasing(releasedFence, reacquired.fence);
      if (suite.has("counter")) assert.equal(await waiter.counter(name).add(1, LIMIT), 8n);
    },
  );
}
