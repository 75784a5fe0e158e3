import assert from "node:assert/strict";
import { test } from "node:test";
import { ProcessQueue, ProcessTask, QuorateModule } from "../../../src/integrations/nestjs/index.ts";
import { createClient, decorate, startApplication } from "./fixture.ts";

function provider(decorator, handle) {
  class Service {
    run(...args) {
      return handle(...args);
    }
  }
  return decorate(Service, { run: decorator });
}

test("with batch, a method receives several tasks or messages", async (t) => {
  const client = await createClient(t);
  const options = { batch: { size: 2, maxWaitMs: 100_000 }, concurrency: 1 };
  const received = Promise.withResolvers();
  const providers = [
    provider(ProcessTask("a", options), (tasks) => {
      for (const task of tasks) task.complete(task.input * tasks.length);
    }),
    provider(ProcessQueue("a", options), (messages) => received.resolve(messages.map(({ value }) => value))),
  ];
  await using _app = await startApplication({ providers }, { client });
  const results = [1, 2].map(async (input) => await (await client.tasks.type("a").submit(input)).result());
  assert.deepEqual(await Promise.all(results), [2, 4]);
  for (const value of ["x", "x"]) await client.queue("a").send(value);
  assert.deepEqual(await received.promise, ["x", "x"]);
});

test("totalConcurrency limits single and batch handlers together", async (t) => {
  const client = await createClient(t);
  const [a, b] = ["a", "b"].map((name) => client.tasks.type(name));
  let [running, peak] = [0, 0];
  const occupy = async () => {
    peak = Math.max(peak, ++running);
    for (let n = 0; n < 10; n++) await client.kv.put("busy", "yes");
    running--;
  };
  const providers = [
    provider(ProcessTask("a", { concurrency: 2 }), () => occupy()),
    provider(ProcessTask("b", { batch: { size: 1 } }), ([task]) => occupy().then(() => task.complete())),
  ];
  const tasks = await Promise.all([a, a, b, b].map((type) => type.submit(null)));
  await using _app = await startApplication({ providers }, { client, totalConcurrency: 1 });
  await Promise.all(tasks.map((task) => task.result()));
  assert.equal(peak, 1);
});

test("invalid batch options fail the start of a producer too", async (t) => {
  const providers = [provider(ProcessTask("a", { batch: { size: 0 } }), () => {})];
  await assert.rejects(
    startApplication({ providers }, { client: await createClient(t), workers: false }),
    /Service\.run.*size/,
  );
});

for (const [onShutdown, message, state] of [
  ["requeue", /will run again$/, "waiting"],
  ["finish", /continue until the client closes/, "running"],
]) {
  test(`the handler of a registered type sets onShutdown: ${onShutdown}, and the warning says its effect`, async (t) => {
    const client = await createClient(t);
    const [started, mayEnd] = [Promise.withResolvers(), Promise.withResolvers()];
    const providers = [
      provider(ProcessTask("a", { onShutdown }), () => {
        started.resolve();
        return mayEnd.promise;
      }),
    ];
    const imports = [QuorateModule.registerTask({ name: "a", attempts: 1 })];
    const app = await startApplication({ imports, providers }, { client, drainTimeoutMs: 1 });
    const task = await client.tasks.type("a").submit(null);
    await started.promise;
    await app.close();
    assert.match(app.warnings[0], message);
    assert.equal((await task.status()).state, state);
    mayEnd.resolve();
  });
}
