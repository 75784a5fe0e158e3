/** A client without the encryption key, whose clock is wrong, ends the backoffs of released and current workers' steps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as core from "../../../src/core.ts";
import * as encryption from "../../../src/integrations/encryption/index.ts";
import { addClient } from "../../jobs/program.ts";
import { setUp } from "../../workflows/fixture.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../releases.ts";

const HOUR = 3_600_000;

async function check([{ Quorate }, { encrypted }]) {
  for (const shiftMs of [0, 3 * HOUR, -3 * HOUR]) {
    const { world, run } = setUp();
    const keys = [];
    const failOnce = ({ key, attempt }) => (keys.push(key), assert.equal(attempt, 2));
    const type = new Quorate(world.client().store).tasks.define(
      "order",
      (_, task) =>
        Promise.all([
          ...["a", "b"].map((name) => task.step(name, failOnce, { retry: () => 2 * HOUR })),
          task.sleep("nap", HOUR),
          task.receive("approval", { timeoutMs: HOUR }),
        ]),
      { codec: encrypted({ keys: [{ id: "k", secret: "ab".repeat(32) }] }) },
    );
    type.start();
    const task = await run(type.submit(null));
    await world.advance(1_000);
    const waits = (await run(task.status())).waitingFor.filter(({ kind }) => kind !== "step");
    const { q, rate } = addClient(world);
    rate.wallShiftMs = shiftMs;
    assert.equal(await run(q.tasks.type("order").handle(task.id).reschedule({ delayMs: 0, steps: true })), true);
    await world.advance(1_000);
    assert.deepEqual(keys, [keys[0], keys[1], keys[0], keys[1]]);
    assert.deepEqual([waits.length, (await run(task.status())).waitingFor], [2, waits]);
  }
}

test("a current worker repeats the steps under their keys, and ends no other wait", () => check([core, encryption]));

test(`so does a worker of ${LATEST}`, { skip: missingHistory(LATEST) }, async () => {
  const checkout = checkOut(LATEST, ["src", "package.json"]);
  await check([await importEntryPoint(checkout, "./core"), await importEntryPoint(checkout, "./encryption")]);
});
