/** Continues generated/defaults.slow.test.ts with more seeds. */
import { test } from "node:test";
import { assertDefaults } from "./generated/assertions.ts";

process.removeAllListeners("warning");

test("1,000 generated programs give no wrong result with the defaults of 0.6", async () => {
  await assertDefaults(25, 1_000);
});

test("200 generated programs give none while deploys turn those defaults on and off", async () => {
  await assertDefaults(8, 200, "--deploys");
});
