import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Controller, Inject, Injectable, Scope } from "@nestjs/common";
import { REQUEST } from "@nestjs/core";
import { z } from "zod";
import {
  getTaskToken,
  ProcessQueue,
  ProcessTask,
  QuorateModule,
  Scheduled,
} from "../../../src/integrations/nestjs/index.ts";
import { eventually } from "../../support/eventually.ts";
import { createClient, decorate, startApplication } from "./fixture.ts";

const run = async (q, type, input = null) => await (await q.tasks.type(type).submit(input)).result();

/** Returns a class whose method `run` has these decorators and calls `body`. */
function handler(decorators, body = () => "done") {
  class Handler {
    run(...args) {
      return body.apply(this, args);
    }
  }
  return decorate(Handler, { run: decorators });
}

test("handlers are found in every kind of provider, once per instance", async (t) => {
  const client = await createClient(t);
  const names = ["aliased", "value", "factory", "controller", "parent"];
  const [Aliased, Value, Factory, InController, Parent] = names.map((name) => handler(ProcessTask(name), () => name));
  Controller()(InController);
  const providers = [
    Aliased,
    { provide: "alias", useExisting: Aliased },
    { provide: "same", inject: [Aliased], useFactory: (instance) => instance },
    { provide: "value", useValue: new Value() },
    { provide: "factory", useFactory: async () => new Factory() },
    { provide: "null", useValue: null },
    { provide: "bare", useValue: Object.create(null) },
    class extends Parent {},
  ];
  await using _app = await startApplication({ providers, controllers: [InController] }, { client });
  assert.deepEqual(await Promise.all(names.map((name) => run(client, name))), names);
});

test("a decorator that replaces the method applies, whatever the order", async (t) => {
  const client = await createClient(t);
  const exclaim = (_prototype, _name, { value }) => ({ value: () => `${value()}!` });
  const providers = [handler([exclaim, ProcessTask("a"), exclaim])];
  await using _app = await startApplication({ providers }, { client });
  assert.equal(await run(client, "a"), "done!!");
});

test("the decorator's options apply to the worker and to the task type", async (t) => {
  const client = await createClient(t);
  const second = Promise.withResolvers();
  const providers = [
    handler(ProcessTask("pair", { concurrency: 2 }), (isLast) => (isLast ? second.resolve(1) : second.promise)),
    handler(ProcessTask("flaky", { attempts: 1 }), (_, { attempt }) => attempt > 1 || Promise.reject("expected")),
  ];
  await using _app = await startApplication({ providers }, { client });
  const first = await client.tasks.type("pair").submit(false, { priority: 0 });
  await run(client, "pair", true);
  assert.equal(await first.result(), 1);
  await assert.rejects(run(client, "flaky"), { code: "TASK_FAILED" });
});

test("a handler uses steps, and calls an injected task type", async (t) => {
  const client = await createClient(t);
  let charges = 0;
  const Orders = handler(ProcessTask("order"), async function (item, task) {
    await task.step("charge", () => ++charges);
    return [await task.receive("approval"), await task.call("ship", this.shipping, item)];
  });
  Inject(getTaskToken("shipping"))(Orders.prototype, "shipping");
  const providers = [Orders, handler(ProcessTask("shipping"), (item) => `shipped ${item}`)];
  const imports = [QuorateModule.registerTask({ name: "shipping" })];
  await using _app = await startApplication({ imports, providers }, { client });
  const task = await client.tasks.type("order").submit("book");
  await task.send("approval", "ada");
  assert.deepEqual([await task.result(), charges], [["ada", "shipped book"], 1]);
});

for (const scope of ["REQUEST", "TRANSIENT", "DEFAULT"]) {
  test(`a provider with the scope ${scope} that injects REQUEST is created for each task`, async (t) => {
    const client = await createClient(t);
    const Scoped = handler(ProcessTask("scoped"), function (_, context) {
      this.calls = (this.calls ?? 0) + 1;
      return [this.calls, this.request === context];
    });
    Injectable({ scope: Scope[scope] })(Scoped);
    Inject(REQUEST)(Scoped.prototype, "request");
    await using _app = await startApplication({ imports: [{ module: class {}, providers: [Scoped] }] }, { client });
    for (let count = 0; count < 2; count++) assert.deepEqual(await run(client, "scoped"), [1, true]);
  });
}

test("a duplicate handler or schedule fails the start with both locations, also in a producer", async (t) => {
  const client = await createClient(t);
  for (const [decorator, subject] of [
    [ProcessTask("a"), "task"],
    [ProcessQueue("a"), "queue"],
    [Scheduled("a", { everyMs: 1000 }), "schedule"],
  ] as const) {
    const providers = [handler(decorator)];
    const metadata = { providers, imports: [{ module: class MailModule {}, providers }] };
    await assert.rejects(startApplication(metadata, { client, workers: false }), {
      message: new RegExp(`${subject} "a" is declared by both Handler.run in AppModule and Handler.run in MailModule`),
    });
  }
});

test("schedules are stored and fire their method", async (t) => {
  const client = await createClient(t);
  const [own, shared] = [Promise.withResolvers(), Promise.withResolvers()];
  const providers = [
    handler(Scheduled("own", { everyMs: 1000 }), own.resolve),
    handler([Scheduled("other", { everyMs: 1000, input: 7 }), ProcessTask("report")], shared.resolve),
  ];
  await using _app = await startApplication({ providers }, { client });
  assert.deepEqual(
    (await client.schedules.list()).map(({ name, task }) => `${name}: ${task}`),
    ["other: report", "own: own"],
  );
  assert.deepEqual(await Promise.all([own.promise, shared.promise]), [null, 7]);
});

test("a schedule's input that its task type refuses fails the start", async (t) => {
  const decorators = [Scheduled("a", { everyMs: 1000, input: "7" }), ProcessTask("a", { schema: z.number() })];
  await assert.rejects(startApplication({ providers: [handler(decorators)] }, { client: await createClient(t) }), {
    code: "INVALID_ARGUMENT",
    message: /expected number/,
  });
});

test("workers: false runs no handler and stores no schedule, and scheduler: true still fires stored ones", async (t) => {
  const client = await createClient(t);
  await client.schedules.put("stored", { everyMs: 1000, task: "fired" });
  await client.tasks.type("a").submit(null);
  await client.queue("a").send("message");
  const providers = [handler([ProcessTask("a"), ProcessQueue("a"), Scheduled("a", { everyMs: 1000 })])];
  await using _app = await startApplication({ providers }, { client, workers: false, scheduler: true });
  const fired = Promise.withResolvers();
  await using _worker = client.tasks.type("fired").work(fired.resolve);
  await fired.promise;
  assert.equal((await client.tasks.type("a").length()).waiting, 1);
  assert.equal((await client.queue("a").length()).ready, 1);
  assert.equal((await client.schedules.list()).length, 1);
});

test("a handler that runs at shutdown finishes before any provider is destroyed, and can submit tasks", async (t) => {
  const client = await createClient(t);
  const events = [];
  const started = Promise.withResolvers();
  const slow = handler(ProcessTask("slow"), async () => {
    started.resolve();
    await new Promise((resolve) => client.store.clock.after(100, resolve));
    await client.tasks.type("next").submit(null);
    events.push("finished");
  });
  const pool = { provide: "pool", useValue: { onModuleDestroy: () => events.push("destroyed") } };
  const app = await startApplication({ providers: [pool, slow] }, { client });
  await client.tasks.type("slow").submit(null);
  await started.promise;
  await app.close();
  assert.deepEqual(events, ["finished", "destroyed"]);
  assert.deepEqual(app.warnings, []);
});

test("after drainTimeoutMs, handlers are aborted with a warning and their work is available again", async (t) => {
  const client = await createClient(t);
  const started = [Promise.withResolvers(), Promise.withResolvers()];
  const wait = async (index, { signal }) => {
    started[index].resolve(signal);
    await once(signal, "abort");
    signal.throwIfAborted();
  };
  const providers = [
    handler(ProcessTask("a"), (_, context) => wait(0, context)),
    handler(ProcessQueue("a"), (message) => wait(1, message)),
  ];
  const app = await startApplication({ providers }, { client, drainTimeoutMs: 20 });
  const task = await client.tasks.type("a").submit(null);
  await client.queue("a").send("message");
  const signals = await Promise.all(started.map(({ promise }) => promise));
  await app.close();
  assert.ok(signals.every(({ aborted }) => aborted));
  assert.deepEqual(
    app.warnings.map((line) => /(task|queue) "a" exceeded drainTimeoutMs \(20\)/.exec(line)?.[1]),
    ["task", "queue"],
  );
  assert.equal((await task.status()).state, "waiting");
  await using consumer = client.queue("a").consumer();
  assert.equal((await consumer.receive())[0].value, "message");
});

test("after drainTimeoutMs, the last attempt of a message continues and is acknowledged", async (t) => {
  const client = await createClient(t);
  const [started, mayEnd] = [Promise.withResolvers(), Promise.withResolvers()];
  const providers = [
    handler(ProcessQueue("a", { attempts: 1 }), ({ signal }) => {
      started.resolve(signal);
      return mayEnd.promise;
    }),
  ];
  const app = await startApplication({ providers }, { client, drainTimeoutMs: 20 });
  await client.queue("a").send("message");
  const signal = await started.promise;
  await app.close();
  assert.equal(signal.aborted, false);
  mayEnd.resolve();
  const isEmpty = async () => Object.values(await client.queue("a").length()).every((count) => count === 0);
  await eventually("the message is acknowledged", isEmpty, { withinMs: 10_000 });
});

test("the application closes without an error after its supplied client", async (t) => {
  const client = await createClient(t);
  const providers = [handler([ProcessQueue("a"), Scheduled("a", { everyMs: 60_000 })])];
  const app = await startApplication({ providers }, { client });
  await client.close();
  await app.close();
  assert.deepEqual(app.warnings, []);
});
