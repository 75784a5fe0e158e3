/** The tasks and messages of methods. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MINUTE, scripted, setUp, writesIn } from "./world.ts";

function defineLogs(q, options = {}, methods = {}) {
  const add = (log, line) => {
    if (line === "bad") throw new Error("refused");
    log.state.push(line);
    return log.state;
  };
  return q.entities.define("log", { initial: () => [], methods: { add, open() {}, ...methods }, ...options });
}

test("tasks commit once with their call, however often the method runs, and take their input at once", async () => {
  const { run, connect } = setUp();
  const clients = [connect().q, connect().q];
  let runs = 0;
  const seats = clients.map((q) =>
    q.entities.define("seats", {
      initial: () => ({ left: 5 }),
      methods: {
        book(show) {
          runs++;
          show.submit(q.tasks.type("mail"), show.state);
          show.submit(q.tasks.type("report"), show.state.left, { id: "first" });
          if (show.state.left-- === 0) throw new Error("sold out");
        },
      },
    }),
  );
  await run(Promise.allSettled(Array.from({ length: 8 }, (_, at) => seats[at % 2].get("show").book())));
  assert.ok(runs > 8);
  const inputsOf = async (name) => {
    const type = clients[0].tasks.type(name);
    const tasks = await run(Array.fromAsync(type.list()));
    return await run(Promise.all(tasks.map(async ({ id }) => (await type.handle(id).status({ details: true })).input)));
  };
  assert.deepEqual((await inputsOf("mail")).map(({ left }) => left).sort(), [1, 2, 3, 4, 5]);
  assert.deepEqual(await inputsOf("report"), [5]);
});

test("a task that its type refuses fails its call alone, without its state", async () => {
  const { run, connect, refusal } = setUp();
  const { q } = connect();
  const validate = (value) => (value > 0 ? { value } : { issues: [{ message: "too small" }] });
  const jobs = q.tasks.type("job", { maxLength: 2, schema: { "~standard": { version: 1, validate } } });
  const { type, call } = scripted(q);
  const submit = (entity, input, options) => {
    entity.state.count++;
    entity.submit(jobs, input, options);
  };
  const outcomes = await run(Promise.allSettled([1, 0, 1, 1].map((input) => call(submit, input))));
  assert.deepEqual(
    outcomes.map(({ reason }) => reason?.code),
    [undefined, "INVALID_ARGUMENT", undefined, "QUEUE_FULL"],
  );
  assert.match(outcomes[3].reason.message, /"k" of "script": run\(\)/);
  await refusal(call(submit, 1, { unique: { key: "a", until: "finished" } }), "INVALID_ARGUMENT", /unique/);
  const foreign = connect().q;
  await refusal(
    call((entity) => entity.submit(foreign.tasks.type("job"), 1)),
    "INVALID_ARGUMENT",
    /own client/,
  );
  await refusal(
    call((entity) => entity.send(defineLogs(foreign), "a")),
    "INVALID_ARGUMENT",
    /same client/,
  );
  assert.deepEqual([await run(type.read("k")), await run(jobs.count())], [{ count: 2 }, 2]);
});

test("a sender's messages run in order, whatever its clients' clocks, and store no result", async () => {
  const { world, run, connect } = setUp();
  const clients = [connect(), connect()];
  clients[0].store.clock.wallClock = () => clients[1].store.clock.wallClock() + 10 * MINUTE;
  const senders = clients.map(({ q }) => ({ logs: defineLogs(q), ...scripted(q) }));
  for (let at = 0; at < 6; at++) {
    const { logs, call } = senders[at % 2];
    await run(call((entity) => entity.send(logs, "a").add(at)));
  }
  const { logs } = senders[1];
  logs.start();
  await world.advance(5_000);
  assert.deepEqual(await run(logs.read("a")), [0, 1, 2, 3, 4, 5]);
  const markers = await run(Array.fromAsync(clients[1].q.kv.range({ prefix: "entity/log//task-call/" })));
  assert.deepEqual(
    markers.map(({ value }) => value),
    Array(6).fill(""),
  );
});

test("a message takes effect once if its worker dies after the write", async () => {
  const { world, run, connect } = setUp();
  const [{ q }, dying] = [connect(), connect()];
  const logs = defineLogs(q);
  const txn = dying.store.txn.bind(dying.store);
  dying.store.txn = async (request, call) => {
    const reply = await txn(request, call);
    if (request.success.at(-1).request.key?.startsWith("entity/log//writer/")) {
      dying.process.kill();
      await new Promise(() => undefined);
    }
    return reply;
  };
  defineLogs(dying.q).start();
  await run(scripted(q).call((entity) => [entity.send(logs, "a").add(1), entity.send(logs, "a").add(2)]));
  await world.advance(3_000);
  assert.deepEqual(await run(logs.read("a")), [1]);
  logs.start();
  await world.advance(20_000);
  assert.deepEqual(await run(logs.read("a")), [1, 2]);
});

test("a throw ends its message at once and alerts, and the next message runs", async () => {
  const { world, run, connect } = setUp();
  const { q } = connect();
  const ended = [];
  const alert = q.tasks.define("alert", (task) => void ended.push(task));
  alert.start();
  const logs = defineLogs(q, { whenMessageFails: alert });
  logs.start();
  await run(scripted(q).call((entity) => ["bad", "good"].map((line) => entity.send(logs, "a").add(line))));
  await world.advance(3_000);
  assert.deepEqual(await run(logs.read("a")), ["good"]);
  assert.equal(ended.length, 1);
  const details = await run(q.tasks.type(ended[0].type).handle(ended[0].id).status({ details: true }));
  assert.deepEqual(details.input, { from: { type: "script", key: "k" }, key: "a", method: "add", args: ["bad"] });
  assert.match(ended[0].reason, /"a" of "log": add\(\) failed with Error: refused/);
});

test("a message waits for a worker that has its method, and none overtakes it", async () => {
  const { world, run, connect } = setUp();
  const [sender, old] = [connect(), connect()];
  const logs = defineLogs(sender.q, {}, { clear: (log) => void (log.state = ["cleared"]) });
  await run(scripted(sender.q).call((entity) => [entity.send(logs, "a").clear(), entity.send(logs, "a").add(1)]));
  await world.advance(35_000);
  assert.match(sender.warnings.join(), /QUORATE_ENTITY_OVERDUE.*a message is overdue/);
  const worker = defineLogs(old.q).start();
  await world.advance(MINUTE);
  assert.equal(await run(logs.read("a")), null);
  assert.match(old.warnings.join(), /QUORATE_ENTITY_RETRYING.*lacks the method/);
  await run(worker.drain());
  logs.start();
  await world.advance(35_000);
  assert.deepEqual(await run(logs.read("a")), ["cleared", 1]);
});

test("with createdBy, a message does not create an erased entity again", async () => {
  const { world, run, connect } = setUp();
  const { q } = connect();
  const logs = defineLogs(q, { createdBy: ["open"] });
  await run(logs.get("a").open());
  await run(scripted(q).call((entity) => entity.send(logs, "a").add("an address")));
  await run(logs.erase("a"));
  logs.start();
  await world.advance(3_000);
  assert.equal(await run(logs.read("a")), null);
  assert.equal(await run(q.tasks.type("log/sends").count({ state: "done" })), 1);
});

for (const end of ["failed", "dropped"]) {
  test(`a frozen worker cannot apply a message that has ${end} in its successor`, async () => {
    const { world, run, connect } = setUp();
    const [{ q }, frozen] = [connect(), connect()];
    const define = (client) =>
      defineLogs(client, end === "dropped" ? { createdBy: ["reset"] } : {}, {
        reset: (log) => void (log.state = ["open"]),
        append: (log, line) => (log.state.length > 0 ? log.state.push(line) : assert.fail("closed")),
      });
    const logs = define(q);
    const [txn, thaw] = [frozen.store.txn.bind(frozen.store), Promise.withResolvers()];
    frozen.store.txn = async (request, call) => {
      if (!request.success.some((op) => op.request.key === "entity/log//state/a")) return await txn(request, call);
      frozen.store.txn = txn;
      frozen.rate.rate = 1e-9;
      await thaw.promise;
      return await txn(request, call);
    };
    define(frozen.q).start();
    await run(scripted(q).call((entity) => entity.send(logs, "a").append("late")));
    await world.advance(1_000);
    logs.start();
    await world.advance(30_000);
    assert.equal(await run(q.tasks.type("log/sends").count({ state: end === "failed" ? "failed" : "done" })), 1);
    await run(logs.get("a").reset());
    frozen.rate.rate = 1;
    thaw.resolve();
    await world.advance(30_000);
    assert.deepEqual(await run(logs.read("a")), ["open"]);
  });
}

test("two calls of a write may submit the same task ID", async () => {
  const { run, connect } = setUp();
  const { q, requests } = connect();
  const report = q.tasks.type("report");
  const { call } = scripted(q);
  await run(Promise.all([1, 2].map((input) => call((entity) => entity.submit(report, input, { id: "first" })))));
  assert.equal(writesIn(requests).length, 1);
  assert.equal((await run(report.handle("first").status({ details: true }))).input, 1);
});
