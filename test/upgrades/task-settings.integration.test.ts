/** Workers compare their stored settings, so this version stores the values that the latest release stores for the same behaviour. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as typeSettings from "../../src/work/tasks/store/options/type-settings.ts";
import { checkOut, LATEST, missingHistory } from "./releases.ts";

const OPTIONS = [
  {},
  { attempts: 1 },
  { keepMs: 86_400_000 },
  { keepMsByState: { failed: 1_000 } },
  { onShutdown: "requeue", heartbeatMs: 5_000, retry: () => 1, perType: { rate: { limit: 1, windowMs: 1_000 } } },
  { steps: { attempts: 3, timeoutMs: 1_000 } },
  { steps: { recordStart: false, localBackoffMs: 0, retryWithinLimits: false } },
  { steps: { attempts: undefined, recordStart: undefined, localBackoffMs: undefined, retryWithinLimits: undefined } },
  { steps: undefined },
];

async function settingsOf(root) {
  const load = (path) => import(pathToFileURL(`${root}/src/${path}`).href);
  const [{ Quorate }, { MemoryWorld }] = await Promise.all([
    load("core.ts"),
    load("client/connection/testing/memory-world.ts"),
  ]);
  const world = new MemoryWorld(1);
  const q = new Quorate(world.client().store);
  for (const [at, options] of OPTIONS.entries()) q.tasks.define(`t${at}`, () => null, options).start();
  await world.advance(3_000);
  const records = await world.runUntil(Promise.all(OPTIONS.map((_, at) => q.kv.get(`task/t${at}//o/settings`))));
  return records.map(({ value }) => value);
}

test(`workers store the same settings as ${LATEST}`, { skip: missingHistory(LATEST) }, async () => {
  const released = await settingsOf(checkOut(LATEST, ["src", "package.json"]));
  const current = await settingsOf(new URL("../..", import.meta.url).pathname);
  const old = await import(
    pathToFileURL(`${checkOut(LATEST, ["src"])}/src/work/tasks/store/options/type-settings.ts`).href
  );
  assert.equal(new Set(current).size, 7);
  for (const { decodeSettings, differingOptions } of [old, typeSettings]) {
    for (const [at, text] of released.entries())
      assert.deepEqual(differingOptions(decodeSettings(text), decodeSettings(current[at])), []);
  }
});
