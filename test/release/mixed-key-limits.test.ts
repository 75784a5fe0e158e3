/** A worker of 0.3 ignores overrides and `perKey.fair`. It must keep working, and be reported. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { captureWarnings } from "../arguments/support.ts";
import { addClient } from "../work/program.ts";
import { checkOut, LATEST, missingHistory, V0_3 } from "./releases.ts";

for (const release of [...V0_3, LATEST]) {
  const isReported = V0_3.includes(release);
  for (const feature of ["setLimits()", "perKey.fair"]) {
    test(`a worker of ${release} is ${isReported ? "" : "not "}reported for a type that uses ${feature}`, {
      skip: missingHistory(release),
    }, async (t) => {
      const old = await import(pathToFileURL(`${checkOut(release, ["src", "package.json"])}/src/core.ts`).href);
      const warnings = captureWarnings(t);
      const world = new MemoryWorld();
      const { q } = addClient(world);
      const type = q.tasks.define("job", (n) => n, { perKey: feature === "perKey.fair" ? { fair: true } : {} });
      type.start();
      q.tasks.type("plain").work((n) => n);
      await world.advance(1_000);
      if (feature === "setLimits()") await world.runUntil(type.setLimits("k", { concurrency: 1 }));
      await world.advance(1_000);
      assert.deepEqual(warnings, []);
      const oldClient = new old.Quorate(world.client().store);
      for (const name of ["job", "plain"]) oldClient.tasks.type(name).work((n) => n);
      await world.advance(1_000);
      const inputs = Array.from({ length: 20 }, (_, n) => n);
      const tasks = await world.runUntil(type.submitAll(inputs.map((input) => ({ input, key: "k" }))));
      assert.deepEqual(await world.runUntil(Promise.all(tasks.map((task) => task.result()))), inputs);
      assert.equal(warnings.length, Number(isReported));
      if (!isReported) return;
      assert.ok(
        warnings[0].includes(`"job" has a worker older than version 0.4, which ignores ${feature}`),
        warnings[0],
      );
    });
  }
}
