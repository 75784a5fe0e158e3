/** Workers of 0.8 and current ones replay each other's stored errors. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import * as current from "../../src/index.ts";
import { checkOut, importEntryPoint, missingHistory, V0_8 } from "./releases.ts";

const [RELEASE] = V0_8;

class Declined extends Error {}
class SoldOut extends Error {}
class Discontinued extends SoldOut {}

function deploy(api, world, errors, stepErrors) {
  const { tasks } = new api.Quorate(world.client().store);
  const options = { errors, stepErrors, attempts: 1 };
  const fail = () => Promise.reject(new Discontinued("gone", { cause: new Declined() }));
  const child = tasks.define("child", fail, options);
  const order = tasks.define(
    "order",
    async (_, task) => {
      const error = await task.step("reserve", fail, { attempts: 1 }).catch((caught) => caught);
      const { cause } = await task.call("child", child, null).catch((caught) => caught);
      await task.receive("go");
      return [error, error.cause, cause].map(
        (each) => [Declined, SoldOut].find((type) => each instanceof type)?.name ?? null,
      );
    },
    options,
  );
  return { order, workers: [order.start(), child.start()] };
}

for (const stepErrors of ["copy", "original"]) {
  for (const writer of ["0.8", "the working tree"]) {
    test(`${stepErrors}: errors that ${writer} has stored keep their classes`, {
      skip: missingHistory(RELEASE),
    }, async () => {
      const released = await importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), ".");
      const world = new MemoryWorld();
      const deploys = [
        () => deploy(released, world, [Declined, SoldOut], stepErrors),
        () => deploy(current, world, { Refused: Declined, Gone: SoldOut }, stepErrors),
      ];
      const [before, after] = writer === "0.8" ? deploys : deploys.toReversed();
      const { order, workers } = before();
      const task = await world.runUntil(order.submit(null));
      await world.advance(5_000);
      assert.equal((await world.runUntil(task.status())).waitingFor[0].name, "go");
      await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
      after();
      await world.runUntil(task.send("go"));
      const childCause = stepErrors === "copy" ? "SoldOut" : null;
      assert.deepEqual(await world.runUntil(task.result()), ["SoldOut", "Declined", childCause]);
    });
  }
}
