/** Requests to a workflow on PostgreSQL. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

test("concurrent callers get one reply for each ID", { skip: missing(POSTGRES), timeout: 400_000 }, async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  const limits = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 600_000 };
  const open = async () => stack.use(await connect(server.connectionString, limits)).tasks.type("counter");
  const [first, second] = [await open(), await open()];
  const count = async (total, task) => {
    do {
      const { value, reply, refuse } = await task.receiveRequest("add");
      await (value === 3 ? refuse("not 3") : reply(++total));
    } while (total % 10 !== 0);
    return total === 30 ? total : await task.continueWith(total);
  };
  stack.use(first.work(count));
  const numbers = Array.from({ length: 40 }, (_, at) => at);
  const askAll = (type) => {
    const ask = (at) => type.handle("a").request("add", at, { id: `r${at}`, start: { input: 0 } });
    return Promise.all(numbers.map((at) => ask(at).catch((error) => error.cause ?? error.code)));
  };
  const expected = [1, 2, 3, "not 3", ...numbers.slice(4).map((at) => (at > 30 ? "TASK_FINISHED" : at))];
  assert.deepEqual(await Promise.all([askAll(first), askAll(second)]), [expected, expected]);
  assert.deepEqual(await askAll(second), expected);
});
