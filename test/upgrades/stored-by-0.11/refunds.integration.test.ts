/** Current workers take over the refunds of 0.11, which runs every cleanup under its own key. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { checkOut, importEntryPoint, missingHistory, V0_11 } from "../releases.ts";

const [RELEASE] = V0_11;
const [STEP, CLEANUP] = ["refund:1", "onCancel: refund:1"];
const never = () => new Promise(() => undefined);
const down = () => Promise.reject(new Error("down"));
const ok = () => undefined;

/**
 * Returns the keys of the refund. The first worker is killed before or after the cancellation.
 * @param outcomes those of the calls of the refund, and of the cleanups that run before and after it
 */
async function keysOf(first, second, isCancelledFirst, outcomes, recordStart = false) {
  const world = new MemoryWorld();
  const keys = [];
  const refund = ({ key }) => (keys.push(decodeURIComponent(key.split(":step:")[1])), outcomes.refund?.shift()?.());
  const handler = async (_, task) => {
    task.onCancel("last", () => outcomes.last?.shift()?.());
    task.onCancel("refund", refund);
    task.onCancel("first", () => outcomes.first?.shift()?.());
    await task.step("ship", down, { attempts: 1 }).catch(() => task.step("refund", refund));
    await task.receive("never");
  };
  const start = ({ Quorate }) => {
    const { store, process } = world.client();
    new Quorate(store).tasks.define("order", handler, { retry: () => 60_000, steps: { recordStart } }).start();
    return process;
  };
  const worker = start(first);
  const task = await world.runUntil(new current.Quorate(world.client().store).tasks.type("order").submit(null));
  await world.advance(1_000);
  if (isCancelledFirst) await world.runUntil(task.cancel());
  await world.advance(5_000);
  worker.kill();
  await world.runUntil(task.cancel());
  start(second);
  await assert.rejects(world.runUntil(task.result()), { code: "TASK_CANCELLED" });
  return keys;
}

describe("a refund in catch and in a cleanup", { skip: missingHistory(RELEASE) }, () => {
  const load = () => importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), "./core");

  for (const [name, isCancelledFirst, outcomes, expected] of [
    ["a step that has succeeded is not repeated", false, {}, [STEP]],
    ["a step in a backoff gives its key", false, { refund: [down] }, [STEP, STEP]],
    ["a running step gives its key", false, { refund: [never] }, [STEP, STEP]],
    ["a cleanup in a backoff keeps its key", true, { refund: [down, down] }, [STEP, CLEANUP, CLEANUP]],
    ["a running cleanup keeps its key", true, { refund: [down, never, down] }, [STEP, CLEANUP, CLEANUP, CLEANUP]],
    ["a cleanup ends if its step has succeeded", true, { refund: [ok, down] }, [STEP, CLEANUP]],
    ["a cleanup that has not started takes the step's key", true, { refund: [down], first: [never] }, [STEP, STEP]],
  ] as const) {
    test(`after 0.11, ${name}`, async () => {
      for (const recordStart of [true, false]) {
        const copy = Object.fromEntries(Object.entries(outcomes).map(([step, each]) => [step, [...each]]));
        assert.deepEqual(await keysOf(await load(), current, isCancelledFirst, copy, recordStart), expected);
      }
    });
  }
});
