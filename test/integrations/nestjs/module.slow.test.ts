import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Logger } from "@nestjs/common";
import { z } from "zod";
import { structured } from "../../../src/client/codec/index.ts";
import { json, Quorate } from "../../../src/index.ts";
import {
  getQueueToken,
  getTaskToken,
  InjectQueue,
  InjectQuorate,
  InjectTask,
  ProcessQueue,
  ProcessTask,
  QuorateDashboardController,
  QuorateModule,
  Scheduled,
} from "../../../src/integrations/nestjs/index.ts";
import { createClient, decorate, startApplication } from "./fixture.ts";

const invalid = (message: RegExp) => ({ code: "INVALID_ARGUMENT", message });

test("forRootAsync embeds a member with injected options, and closes it after every other hook", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-nest-"));
  t.after(() => rmSync(dataDir, { recursive: true }));
  const config = { module: class {}, providers: [{ provide: "dir", useValue: dataDir }], exports: ["dir"] };
  const useFactory = async (dir) => ({ start: { dataDir: dir } });
  const writer = (q) => ({ onApplicationShutdown: () => q.kv.put("stopped", "yes") });
  const imports = [
    { module: class {}, global: true, providers: [{ provide: "writer", inject: [Quorate], useFactory: writer }] },
    QuorateModule.forRootAsync({ imports: [config], inject: ["dir"], useFactory }),
  ];
  const app = await startApplication({ imports });
  await app.close();
  await assert.rejects(app.get(Quorate).kv.get("stopped"), { code: "CLOSED" });
  await using again = await startApplication({}, { start: { dataDir } });
  assert.equal((await again.get(Quorate).kv.get("stopped")).value, "yes");
});

test("the client, task types and queues are injected, and a supplied client stays open", async (t) => {
  const client = await createClient(t);
  class Producer {}
  InjectQuorate()(Producer.prototype, "q");
  InjectTask("mail")(Producer.prototype, "tasks");
  InjectQueue("mail")(Producer.prototype, "queue");
  const imports = [QuorateModule.registerTask("mail"), QuorateModule.registerQueue("mail")];
  const app = await startApplication({ imports, providers: [Producer] }, { client });
  const { q, tasks, queue } = app.get(Producer);
  assert.equal(q, client);
  await tasks.submit(1);
  await queue.send("a");
  await app.close();
  assert.equal((await client.tasks.type("mail").length()).waiting, 1);
  assert.equal((await client.queue("mail").length()).ready, 1);

  await assert.rejects(startApplication({ providers: [Producer] }, { client }), /can't resolve dependencies/);
});

test("options registered in one module apply to the producers of another and to the handlers", async (t) => {
  const received = Promise.withResolvers();
  const Handlers = decorate(
    class {
      year = (date) => date.getUTCFullYear();
      task(date) {
        return this.year(date);
      }
      async message({ value }) {
        received.resolve(value);
      }
    },
    { task: ProcessTask("year", { concurrency: 2 }), message: ProcessQueue("events") },
  );
  const registered = [
    QuorateModule.registerTask({ name: "year", schema: z.date(), codec: structured() }),
    QuorateModule.registerQueue({ name: "events", codec: json() }),
  ];
  const tokens = [getTaskToken("year"), getQueueToken("events")];
  await using app = await startApplication(
    {
      imports: [
        QuorateModule.registerTask("year"),
        QuorateModule.registerQueue("events"),
        { module: class {}, imports: registered },
      ],
      providers: [Handlers, { provide: "producer", inject: tokens, useFactory: (tasks, queue) => ({ tasks, queue }) }],
    },
    { client: await createClient(t) },
  );
  const { tasks, queue } = app.get("producer");
  await assert.rejects(tasks.submit("not a date"), { code: "INVALID_ARGUMENT" });
  assert.equal(await (await tasks.submit(new Date(0))).result(), 1970);
  await queue.send({ a: 1 });
  assert.deepEqual(await received.promise, { a: 1 });
});

test("conflicting options fail the start", async (t) => {
  const client = await createClient(t);
  const twice = [2, 3].map((attempts) => QuorateModule.registerTask({ name: "a", attempts }));
  await assert.rejects(startApplication({ imports: twice }, { client }), invalid(/"a" is registered with different/));

  const providers = [
    decorate(
      class Mail {
        run() {}
      },
      { run: ProcessTask("a", { attempts: 2 }) },
    ),
  ];
  await assert.rejects(
    startApplication({ imports: [QuorateModule.registerTask("a")], providers }, { client }),
    invalid(/Mail.run in AppModule sets attempts of task "a".*registerTask/),
  );
  await assert.rejects(
    startApplication({ imports: [QuorateModule.forRoot({ client })] }, { client }),
    invalid(/imported 2 times/),
  );
});

test("invalid options are rejected where they are written", async () => {
  for (const [call, message] of [
    [() => QuorateModule.forRoot({}), /no client is configured/],
    [() => QuorateModule.forRoot({ connect: {}, start: {} }), /connect and start are set together/],
    [() => QuorateModule.forRoot({ start: {}, worker: false }), /unknown option "worker"/],
    [() => QuorateModule.forRoot({ start: {}, drainTimeoutMs: -1 }), /drainTimeoutMs is -1/],
    [() => QuorateModule.forRootAsync({ useClass: class {} }), /unknown option "useClass"/],
    [() => QuorateModule.registerTask({ attempts: 1 }), /undefined cannot name a task/],
    [() => QuorateModule.registerTask({ name: "a", concurrency: 2 }), /"concurrency": set it in @ProcessTask/],
    [() => QuorateModule.registerQueue({ name: "a", attempts: 0 }), /attempts is 0/],
    [() => InjectTask(undefined), /name is undefined/],
    [() => ProcessTask("a", { concurrency: 0 }), /@ProcessTask: concurrency is 0/],
    [() => ProcessQueue("a", { concurency: 2 }), /use concurrency/],
    [() => Scheduled("a", {}), /exactly one of cron and everyMs/],
    [() => Scheduled("a", { everyMs: 1000, task: "b" }), /task is not allowed/],
    [() => ProcessTask("a")(class {}), /not on an instance method/],
    [() => ProcessTask("a")({}, "property"), /not on an instance method/],
    [() => new QuorateDashboardController({ endpoints: "127.0.0.1:1", basePath: "/a" }), /basePath is not allowed/],
    [() => new QuorateDashboardController({ endpoints: "127.0.0.1:1", auth: true }), /unknown option "auth"/],
  ]) {
    assert.throws(call, invalid(message));
  }
  const imports = [QuorateModule.forRootAsync({ useFactory: () => ({ connect: { endpoints: undefined } }) })];
  await assert.rejects(startApplication({ imports }), invalid(/endpoints is undefined/));
});

test("a Nest logger gets the failures of a supplied client until the application closes", async (t) => {
  t.mock.method(console, "error", () => undefined);
  const client = await createClient(t);
  const type = client.tasks.define("mail", () => Promise.reject(new Error("full")), { attempts: 1 });
  const fail = async (id: string) => {
    const worker = type.start();
    await assert.rejects((await type.submit(null, { id })).result(), { code: "TASK_FAILED" });
    await worker.drain();
  };
  const app = await startApplication({}, { client, logger: new Logger("Quorate") });
  await fail("before");
  await app.close();
  await fail("after");
  const failures = app.warnings.filter(({ code }) => code === "QUORATE_TASK_FAILED");
  assert.deepEqual(
    failures.map(({ taskId, err }) => [taskId, err.message]),
    [["before", "full"]],
  );
  assert.throws(() => QuorateModule.forRoot({ client, logger: true }), invalid(/logger is true.*a Nest logger/));
});
