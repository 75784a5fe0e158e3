/** Workflows that release 0.10 has stored under a lock, after an unlisted class or after an unguarded deploy finish. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { CLIENTS, importRelease, skip } from "./release.ts";

process.removeAllListeners("warning");

class Declined extends Error {}

/** `deploy` replaces the worker, and lets it run for a while. */
async function setUp(clientOptions) {
  const released = await importRelease();
  const world = new MemoryWorld();
  const run = (promise) => world.runUntil(promise);
  const client = new current.Quorate(world.client().store);
  let stop;
  const deploy = async (version, handler, options = {}) => {
    stop?.();
    const { store, process } = world.client();
    const [library, given] = version === "release" ? [released, clientOptions] : [current, {}];
    const q = new library.Quorate(store, { sessionTtlMs: 4_000, ...given });
    q.tasks.define("order", (input, task) => handler(task, q, input), options).start();
    stop = () => process.kill();
    await world.advance(10_000);
  };
  const submit = async (input = null) => {
    const handle = await run(client.tasks.type("order").submit(input));
    await world.advance(10_000);
    return handle;
  };
  const finish = (handle) => run(handle.send("go", "done").then(() => handle.result({ timeoutMs: 200_000 })));
  return { world, run, client, deploy, submit, finish };
}

for (const { title, options: clientOptions } of CLIENTS) {
  describe(`stored by ${title}`, { skip }, () => {
    for (const [form, holding] of Object.entries({
      "run()": (lock, use) => lock.run(use),
      async "acquire()"(lock, use) {
        await using _hold = await lock.acquire();
        return await use();
      },
    })) {
      test(`waits and a backoff under ${form}`, async () => {
        const { run, world, client, deploy, submit, finish } = await setUp(clientOptions);
        const attempts = [];
        const call = ({ attempt }) => assert.ok(attempts.push(attempt) > 1);
        const handler = (task, q) =>
          holding(q.lock("a"), async () => {
            const step = task.step("call", call, { attempts: 2, retry: () => 60_000 });
            return (await Promise.all([task.receive("go"), task.sleep("s", 40_000), step]))[0];
          });
        const options = { steps: { localBackoffMs: 0 } };
        await deploy("release", handler, options);
        const handle = await submit();
        await deploy("tree", handler, options);
        await world.advance(100_000);
        assert.equal((await run(client.lock("a").status())).holder, null);
        assert.deepEqual([await finish(handle), attempts], ["done", [1, 2]]);
      });
    }

    test("the branch that it took for an unlisted class", async () => {
      const { deploy, submit, finish } = await setUp(clientOptions);
      const ran = [];
      const handler = async (task) => {
        const error = await task.step("pay", () => Promise.reject(new Declined()), { attempts: 1 }).catch((e) => e);
        await task.step(`is ${error instanceof Declined}`, () => ran.push(task.id));
        return await task.receive("go");
      };
      await deploy("release", handler);
      const handle = await submit();
      await deploy("tree", handler, { errors: { Declined } });
      assert.deepEqual([await finish(handle), ran], ["done", [handle.id]]);
    });

    test("tasks from before and after an unguarded deploy", async () => {
      const { deploy, submit, finish } = await setUp(clientOptions);
      const thanked = [];
      const version = (hasThanks) => async (task, _, input) => {
        if (hasThanks(task)) await task.step("thanks", () => thanked.push(input));
        return await task.receive("go");
      };
      await deploy(
        "release",
        version(() => false),
      );
      const before = await submit("before");
      await deploy(
        "release",
        version(() => true),
      );
      const during = await submit("during");
      await deploy(
        "tree",
        version((task) => task.patched("thanks") || task.hasStep("thanks")),
      );
      assert.deepEqual([await finish(before), await finish(during), thanked], ["done", "done", ["during"]]);
    });
  });
}
