import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeClock } from "../../shared/node/clock.ts";
import { createRejectionLogger, descriptorLimit, maxConnectionsPerPort } from "./connection-limit.ts";

test("the connection limit reserves file descriptors for the log and for peers", () => {
  assert.equal(maxConnectionsPerPort(1, Number.POSITIVE_INFINITY), 10_000);
  assert.equal(maxConnectionsPerPort(1, 1_048_576), 10_000);
  assert.equal(maxConnectionsPerPort(1, 4096), 3072);
  assert.equal(maxConnectionsPerPort(2, 4096), 1536);
  assert.equal(maxConnectionsPerPort(1, 256), 128);
  assert.equal(maxConnectionsPerPort(1, 100), 16);
  assert.equal(maxConnectionsPerPort(0, 4096), 3072);
});

test("the process's descriptor limit is positive", () => {
  assert.ok(descriptorLimit() > 0);
});

test("rejected clients are logged on the first rejection, then once a minute", () => {
  let now = 0;
  const warnings: unknown[] = [];
  const silent = (): void => undefined;
  const logger = { debug: silent, info: silent, error: silent, warn: (fields: unknown) => void warnings.push(fields) };
  const one = createRejectionLogger({ clock: { ...nodeClock, now: () => now }, logger }, 768);
  for (now = 0; now <= 60_000; now += 20_000) one();
  assert.deepEqual(warnings, [
    { connections: 768, turnedAway: 1 },
    { connections: 768, turnedAway: 4 },
  ]);
});
