/** `tx.complete`: the SQL and the result of a task or a step commit together. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { application, LEVELS, LIMIT } from "./guard-support.ts";

const never = () => new Promise(() => undefined);

async function completing(app, context, value, level = LEVELS[0]) {
  const tx = await app.begin(level);
  await tx.insert(value);
  await app.q.inTransaction(tx.client).complete(context, value);
  return tx;
}

describe("tx.complete", { skip: missing(POSTGRES), concurrency: 3, timeout: 240_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  const submitBatch = async (app, inputs) => {
    const type = app.q.tasks.type("job", { retry: () => 10 });
    const handles = await type.submitAll(inputs.map((input) => ({ input, id: input })));
    const work = (handler) => type.workBatch(handler, { size: inputs.length, maxWaitMs: 60_000 });
    return {
      type,
      handles,
      work,
      outcomes: () => Promise.all(handles.map((each) => each.result(LIMIT).catch(({ code }) => code))),
    };
  };
  const completingAll = async (app, tasks, level) => {
    const tx = await app.begin(level);
    for (const { input } of tasks) await tx.insert(input);
    await app.q.inTransaction(tx.client).completeAll(
      tasks,
      tasks.map(({ input }) => input),
    );
    return tx;
  };

  test("a batch commits once, with two locks, through a cancellation, a rollback and errors after the commit", async () => {
    await using app = await application(server.connectionString);
    const { handles, work, outcomes } = await submitBatch(app, "abcdefg".split(""));
    const locks = [];
    work(async (tasks) => {
      if (tasks.length === 7) await handles[0].cancel().then(() => handles[0].result(LIMIT).catch(() => undefined));
      const tx = await completingAll(app, tasks, LEVELS[2]);
      locks.push(
        (await tx.client.query("SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory'")).rowCount,
      );
      await (locks.length === 1 ? tx.client.query("ROLLBACK") : tx.commit());
      throw new Error("the response was lost");
    });
    assert.deepEqual(await outcomes(), ["TASK_CANCELLED", ..."bcdefg".split("")]);
    assert.deepEqual(
      [(await app.rows()).sort((a, b) => a.localeCompare(b)), locks],
      ["bcdefg".split(""), [2, 2, 2, 2]],
    );
  });

  test("a step that completes without a value warns only if it returns one", async () => {
    const warnings = [];
    const ignore = () => undefined;
    const logger = {
      debug: ignore,
      info: ignore,
      error: ignore,
      warn: (...entry) => warnings.push(JSON.stringify(entry)),
    };
    await using app = await application(server.connectionString, { logger });
    const steps = { silent: [undefined, undefined], given: ["paid", "other"], dropped: [undefined, "paid"] };
    const type = app.q.tasks.define("job", async (_, task) => {
      const results = [];
      for (const [name, [given, returned]] of Object.entries(steps)) {
        const work = async (step) => (await (await completing(app, step, given)).commit(), returned);
        results.push(String(await task.step(name, work)));
      }
      return results;
    });
    type.start();
    assert.deepEqual(await type.run(null, LIMIT), ["undefined", "paid", "undefined"]);
    const dropped = warnings.filter((entry) => entry.includes("QUORATE_RESULT_DROPPED"));
    assert.match(dropped.join(), /the step \\"dropped\\" has returned a value/);
  });

  test("rows in another order are refused, and their SQL does not commit", async () => {
    await using app = await application(server.connectionString);
    const { work, outcomes } = await submitBatch(app, ["a", "b"]);
    const errors = [];
    work(async (tasks) => {
      const tx = await app.begin();
      for (const { input } of tasks) await tx.insert(input);
      const rows = tasks.map(({ input }) => ({ id: input })).reverse();
      try {
        await app.q.inTransaction(tx.client).completeAll(tasks, rows);
      } catch (error) {
        errors.push(error.message);
        throw error;
      } finally {
        await tx.client.query("COMMIT");
      }
    });
    assert.deepEqual(await outcomes(), [{ id: "a" }, { id: "b" }]);
    assert.deepEqual([(await app.rows()).length, errors.length], [2, 1]);
    assert.match(errors[0], /in another order/);
  });

  for (const [kind, spoil] of Object.entries({
    "in another order": (rows) => rows.toReversed(),
    "of another number": (rows) => rows.slice(0, 1),
  })) {
    test(`a handler that returns after its results ${kind} were refused runs again`, async () => {
      await using app = await application(server.connectionString);
      const { type, outcomes } = await submitBatch(app, ["a", "b"]);
      const handler = async (tasks) => {
        const tx = await app.begin();
        for (const { input } of tasks) await tx.insert(input);
        const rows = tasks.map(({ input }) => ({ id: input }));
        const completing = app.q.inTransaction(tx.client).completeAll(tasks, spoil(rows));
        await completing.catch(() => undefined);
        await tx.commit();
      };
      type.workBatch(handler, { size: 2, maxWaitMs: 200 }).on("failed", () => undefined);
      assert.deepEqual(await outcomes(), [{ id: "a" }, { id: "b" }]);
      assert.equal((await app.rows()).length, 2);
    });
  }

  for (const isLostFirst of [true, false]) {
    test(`a task of a batch that is taken over ${isLostFirst ? "during" : "after"} completeAll is applied once`, async () => {
      await using app = await application(server.connectionString);
      await using other = await connect(server.connectionString, {
        schema: app.schema,
        connectTimeoutMs: 60_000,
        ...LIMIT,
      });
      const { work, outcomes } = await submitBatch(app, ["a", "b"]);
      const takeOver = async () => {
        const claims = await Array.fromAsync(other.kv.range({ prefix: "task/job//c/" }));
        const { key } = claims.sort((x, y) => (x.key.slice(-27) < y.key.slice(-27) ? -1 : 1))[1];
        const checked = Promise.withResolvers();
        const { hasCommitted } = other.store.databaseServer;
        other.store.databaseServer.hasCommitted = (name, waits, call) =>
          hasCommitted(name, false, call)
            .then(checked.resolve)
            .then(() => hasCommitted(name, waits, call));
        await other.kv.delete(key);
        other.tasks
          .type("job")
          .work(async (input, task) => await (await completing({ ...app, q: other }, task, input)).commit());
        await (isLostFirst ? other.tasks.type("job").handle("b").result(LIMIT) : checked.promise);
      };
      work(async (tasks) => {
        if (tasks.length === 1) {
          await (await completingAll(app, tasks)).commit();
          return;
        }
        tasks.sort((x, y) => x.id.localeCompare(y.id));
        const tx = await app.begin();
        for (const { input } of tasks) await tx.insert(input);
        let losing;
        const query = async (...statement) => (
          isLostFirst && (await (losing ??= takeOver())), await tx.client.query(...statement)
        );
        try {
          await app.q.inTransaction({ query }).completeAll(tasks, ["a", "b"]);
          await (losing ?? takeOver());
        } finally {
          await tx.commit();
        }
      });
      assert.deepEqual(
        [await outcomes(), (await app.rows()).sort((a, b) => a.localeCompare(b))],
        [
          ["a", "b"],
          ["a", "b"],
        ],
      );
    });
  }

  for (const kind of ["task", "step"]) {
    const submit = (q, work, options = {}) => {
      const handler = (_, task) => (kind === "task" ? work(task) : task.step("s", work));
      const type = q.tasks.define("job", handler, { retry: () => 0, ...options });
      type.start().on("failed", () => undefined);
      return type.submit(null, { id: "a" });
    };

    for (const level of LEVELS) {
      test(`at ${level}, a ${kind} that throws after its commit is done`, async () => {
        await using app = await application(server.connectionString);
        const handle = await submit(app.q, async (context) => {
          context.effect("effect", "x");
          const tx = await completing(app, context, "paid", level);
          await app.q.kv.put("unrelated", "is not blocked");
          await tx.commit();
          throw new Error("the response was lost");
        });
        assert.deepEqual([await handle.result(LIMIT), await app.rows()], ["paid", ["paid"]]);
        assert.notEqual(await app.q.kv.get("effect"), null);
        const rows = () => app.pool.query(`SELECT FROM "${app.schema}".completion`);
        if (level === LEVELS[0])
          await eventually("the row is deleted", async () => assert.equal((await rows()).rowCount, 0), {
            withinMs: 30_000,
          });
      });
    }

    test(`a ${kind} warns about an effect after its completion, and not about one before it`, async () => {
      const warnings = [];
      const ignore = () => undefined;
      const logger = { debug: ignore, info: ignore, error: ignore, warn: (_, message) => warnings.push(message) };
      await using app = await application(server.connectionString, { logger });
      const type = app.q.tasks.define(`late ${kind}`, (key: string, task) => {
        const work = async (context) => {
          context.effect(`${key} early`, "x");
          const tx = await completing(app, context, key);
          if (key === "b") context.effect("late", "x");
          await tx.commit();
        };
        return kind === "task" ? work(task) : task.step("s", work);
      });
      type.start();
      const dropped = () => warnings.filter((message) => message.includes("was dropped"));
      assert.equal(await (await type.submit("a")).result(LIMIT), "a");
      assert.deepEqual(dropped(), []);
      assert.equal(await (await type.submit("b")).result(LIMIT), "b");
      assert.match(dropped().join(), /"late" was dropped, because it was added after tx\.complete/);
      assert.notEqual(await app.q.kv.get("b early"), null);
    });

    test(`a ${kind} that returns without a commit runs again`, async () => {
      await using app = await application(server.connectionString, { guardTimeoutMs: 1_000 });
      const handle = await submit(app.q, async (context) => {
        const { attempt } = context;
        const tx = await app.begin();
        await tx.client.query("SAVEPOINT s");
        await tx.insert(`attempt ${attempt}`);
        await app.q.inTransaction(tx.client).complete(context, attempt);
        if (attempt === 1) await tx.client.query("ROLLBACK TO s");
        if (attempt === 2) await assert.rejects(tx.client.query("SELECT 1 / 0"));
        if (attempt !== 3) await tx.commit();
      });
      assert.deepEqual([await handle.result(LIMIT), await app.rows()], [4, ["attempt 4"]]);
    });

    test(`a ${kind} can be completed again after a rollback, but not after a commit or its end`, async () => {
      await using app = await application(server.connectionString);
      const refusals = [];
      const refuse = async (context, value) => {
        const tx = await app.begin();
        const error = await app.q
          .inTransaction(tx.client)
          .complete(context, value)
          .catch((thrown) => thrown);
        refusals.push(`${error.code} ${await tx.commit()}`);
      };
      let ended;
      const handle = await submit(app.q, async (context) => {
        ended = context;
        await refuse({ key: "not a context" }, 1);
        await refuse(context, "x".repeat(kind === "step" ? 15_000_000 : 1_400_000));
        await (await completing(app, context, "first")).client.query("ROLLBACK");
        await (await completing(app, context, "second")).commit();
        await refuse(context, "third");
      });
      assert.deepEqual([await handle.result(LIMIT), await app.rows()], ["second", ["second"]]);
      await refuse(ended, "late");
      assert.deepEqual(refusals, [...Array(3).fill("INVALID_ARGUMENT ROLLBACK"), "FENCED ROLLBACK"]);
    });

    for (const isLost of [false, true]) {
      test(`a cancellation finds the commit of a ${kind} whose worker ${isLost ? "has lost it" : "hangs"}`, async () => {
        await using app = await application(server.connectionString);
        const committed = Promise.withResolvers();
        const handle = await submit(
          app.q,
          async (context) => {
            committed.resolve(await (await completing(app, context, "paid")).commit());
            await never();
          },
          { attempts: 1 },
        );
        await committed.promise;
        await using other = await connect(server.connectionString, {
          schema: app.schema,
          connectTimeoutMs: 60_000,
          ...LIMIT,
        });
        if (isLost) {
          await other.tasks.type("job").pause();
          for await (const { key } of other.kv.range({ prefix: "task/job//c/" })) await other.kv.delete(key);
        }
        await handle.cancel();
        await submit(other, () => assert.fail("ran again"), { attempts: 1 });
        await other.tasks.type("job").resume();
        const outcome = await handle.result(LIMIT).catch(({ code }) => code);
        const { steps = [] } = await handle.status({ details: true });
        assert.deepEqual(
          [outcome, ...steps.map(({ result }) => result)],
          kind === "task" ? ["paid"] : ["TASK_CANCELLED", "paid"],
        );
      });
    }
  }
});
