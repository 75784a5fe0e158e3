/** Current workers take over the cancellations of 0.13, which runs a used-up cleanup again after a repeated step name. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { checkOut, importEntryPoint, missingHistory, V0_13 } from "../releases.ts";

const [RELEASE] = V0_13;
const never = () => new Promise(() => undefined);
const down = () => Promise.reject(new Error("down"));
const ok = () => undefined;

/** Kills the first worker during the cancellation, and returns the calls that follow. The cleanups run from `first` to `last`. */
async function callsAfter(release, outcomes, id, isFailed) {
  const world = new MemoryWorld();
  const calls = [];
  const recorded = (name) => () => (calls.push(name), outcomes[name]?.shift()?.());
  const refund = recorded("refund");
  const handler = async (_, task) => {
    task.onCancel("last", recorded("last"));
    task.onCancel("refund", refund, { attempts: isFailed ? 1 : 5, retry: () => 60_000 });
    task.onCancel("first", recorded("first"));
    await task.step("status", ok);
    await task.step("ship", down, { attempts: 1 }).catch(() => task.step("refund", refund));
    await task.step("status", ok);
    await task.receive("never");
  };
  const start = ({ Quorate }) => {
    const { store, process } = world.client();
    new Quorate(store).tasks
      .define("order", handler, { retry: () => 60_000 })
      .start()
      .on("failed", ok);
    return process;
  };
  const worker = start(release);
  const task = await world.runUntil(new current.Quorate(world.client().store).tasks.type("order").submit(null, { id }));
  await world.advance(1_000);
  await world.runUntil(task.cancel());
  await world.advance(5_000);
  worker.kill();
  assert.deepEqual(Object.values(outcomes).flat(), [], "the first worker has made the planned calls");
  calls.length = 0;
  if (isFailed) assert.equal(await world.runUntil(task.retry()), true);
  start(current);
  await assert.rejects(world.runUntil(task.result()), { code: "TASK_CANCELLED" });
  return calls;
}

describe("a cancellation that 0.13 has begun", { skip: missingHistory(RELEASE) }, () => {
  for (const [state, outcomes, expected, warns] of [
    ["has not started", { first: [never] }, ["first", "last"], true],
    ["is running", { refund: [ok, never] }, ["last"], true],
    ["is in a backoff", { refund: [ok, down] }, ["last"], true],
    ["has failed", { refund: [ok, down] }, [], true],
    ["has succeeded", { refund: [ok, ok], last: [never] }, ["last"], false],
  ] as const) {
    test(`ends without another refund if the used-up cleanup ${state}`, async (t) => {
      const warnings = t.mock.method(process, "emitWarning", ok);
      const release = await importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), "./core");
      assert.deepEqual(await callsAfter(release, outcomes, state, state === "has failed"), expected);
      const codes = warnings.mock.calls.map(({ arguments: [, options] }) => options?.code);
      assert.equal(codes.includes("QUORATE_CLEANUP_SKIPPED"), warns);
    });
  }
});
