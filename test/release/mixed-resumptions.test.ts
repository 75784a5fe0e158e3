/** Workers and senders that claim tasks as they resume them run beside those of 0.9, which do not. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Quorate } from "../../src/core.ts";
import { waitingWorkflow } from "../work/steps/resume-claim-fixture.ts";
import { checkOut, importEntryPoint, missingHistory, V0_9 } from "./releases.ts";

const [RELEASE] = V0_9;

describe("beside 0.9", { skip: missingHistory(RELEASE) }, () => {
  const released = async () => (await importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), "./core")).Quorate;
  const assertRanOnce = (f) =>
    assert.deepEqual(
      [f.ran, f.attempts()],
      [
        ["a", "b1"],
        [1, 1, 1],
      ],
    );

  test("a message of either version resumes a task on a worker of the other", async () => {
    const Old = await released();
    for (const setting of [{ workers: [Old] }, { Sender: Old }]) {
      const f = await waitingWorkflow(setting);
      await f.finish();
      assertRanOnce(f);
      assert.equal(f.counts.claims, 0);
    }
  });

  test("a worker of 0.9 resumes a task whose notice has a hint, and its suspension ends the hints", async () => {
    const f = await waitingWorkflow();
    await f.run(f.clients[0].worker.drain());
    await f.send(1);
    assert.match(f.stored("g/w/")[0].value, /^at /);
    f.start(await released());
    await f.world.advance(1_000);
    await f.run(f.clients[1].worker.drain());
    await f.send(2);
    assert.equal(f.stored("g/w/")[0].value, "");
    f.start();
    await f.assertDone();
    assertRanOnce(f);
  });

  test("a client of 0.9 shows, reschedules and cancels a task that a current worker has suspended", async () => {
    const [f, current] = [await waitingWorkflow({ Sender: await released() }), await waitingWorkflow()];
    assert.deepEqual(await f.run(f.task.status()), await current.run(current.task.status()));
    assert.equal(await f.run(f.task.reschedule({ priority: 1 })), true);
    await f.send(1);
    await f.run(f.task.cancel());
    assert.deepEqual([f.ran, (await f.run(f.task.status())).state], [["a", "b1"], "cancelled"]);
  });

  test("in a mixed fleet, each message continues its task once, within 20 ms", async () => {
    const Old = await released();
    let claims = 0;
    const owners = new Set();
    for (const Sender of [Quorate, Old]) {
      for (const id of "abcd") {
        const f = await waitingWorkflow({
          workers: [Quorate, Old, Quorate, Old],
          Sender,
          submit: { id, affinity: id },
        });
        await f.send(1, 20);
        assert.deepEqual(f.ran, ["a", "b1"]);
        await f.world.advance(500);
        await f.send(2);
        await f.assertDone();
        assertRanOnce(f);
        owners.add(f.runs[0].worker % 2);
        claims += f.counts.claims;
      }
    }
    assert.ok(owners.size === 2 && claims > 0);
  });
});
