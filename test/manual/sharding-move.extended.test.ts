/** Moves one store of docs/operations/scaling.md while its handlers run. An unhandled rejection fails the test. */
import assert from "node:assert/strict";
import { copyFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect } from "../../src/backends/postgres/index.ts";
import { succeeds } from "../backends/postgres/run-cli.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { until } from "../upgrades/scenarios/scenario.ts";
import { root } from "./page.ts";
import { createProject } from "./project.ts";

const project = createProject();
copyFileSync(join(root, "examples/recipes/stores.ts"), join(project, "stores.ts"));
const { Stores } = await import(pathToFileURL(join(project, "stores.ts")).href);
rmSync(project, { recursive: true });

for (const next of ["moved", "a"]) {
  const name = `a seal stops only its store's consumers, which resume ${next === "a" ? "after unsealing" : "on the target"}`;
  test(name, { skip: missing(POSTGRES), timeout: 300_000 }, async (t) => {
    const server = await PostgresServer.start();
    t.after(() => server.stop());
    const { mock } = t.mock.method(console, "error", () => undefined);
    const url = (schema) => `${server.connectionString}?schema=${schema}`;
    const open = (schema) => connect(url(schema), { timeoutMs: 60_000 });
    const [started, consumers, sealed] = [new Set(), [], Promise.withResolvers()];
    await using directory = await open("directory");
    await using stores = await Stores.open(directory, async (address, id, supervise) => {
      const q = await open(address);
      const handler = (kind) => async () => {
        started.add(`${kind} on ${address}`);
        await sealed.promise;
      };
      const workers = [q.queue("q").process(handler("queue")), q.topic("t").group("g").process(handler("topic"))];
      if (id === "a") consumers.push(...workers);
      for (const worker of [...workers, q.tasks.type("t").work(handler("task"))]) supervise(worker);
      return q;
    });
    const submit = (q) =>
      Promise.all([q.queue("q").send("m"), q.topic("t").publish("m"), q.tasks.type("t").submit("m")]);
    const send = async (id) => {
      await stores.set(id, id);
      await stores.pin(id, id);
      await submit(await stores.of(id));
    };
    const runOn = (address) =>
      until(`the handlers run on ${address}`, async () => {
        for (const kind of ["queue", "topic", "task"]) assert.ok(started.has(`${kind} on ${address}`), kind);
      });

    await send("a");
    await runOn("a");
    await succeeds(["move", "--from", url("a"), "--to", url("moved")]);
    sealed.resolve(null);
    await until("the seal is reported", async () =>
      assert.match(mock.calls.map((call) => call.arguments[0]).join("\n"), /workers of store "a".*is sealed/),
    );
    await Promise.any(consumers.map(({ ended }) => assert.rejects(ended, { code: "FAILED_PRECONDITION" })));
    await send("b");
    await runOn("b");

    started.clear();
    if (next === "a") {
      await succeeds(["unseal", "--endpoints", url("a")]);
      // A late acknowledgement may succeed now, so the earlier messages need not be redelivered.
      await using q = await open("a");
      await submit(q);
    } else await stores.set("a", next);
    await runOn(next);
  });
}
