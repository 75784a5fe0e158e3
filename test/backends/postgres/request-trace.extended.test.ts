import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { context, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import pg from "pg";
import { connect } from "../../../src/backends/postgres/index.ts";
import { assertTraceEnds } from "../../integrations/telemetry/request-trace.ts";
import { inRequest, registerSdk } from "../../integrations/telemetry/sdk.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

describe("the trace of a request on PostgreSQL", { skip: missing(POSTGRES) }, () => {
  let server: PostgresServer;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server.stop());
  const open = () => connect(server.connectionString, { connectTimeoutMs: 60_000, timeoutMs: 60_000 });

  test("gets no statements from the client, workers and watches that the request started", async (t) => {
    await using stack = new AsyncDisposableStack();
    await assertTraceEnds(t, async () => {
      const q = stack.use(await open());
      stack.use(await q.lock("held").acquire());
      const double = q.tasks.define("double", (n: number) => 2 * n);
      stack.use(double.start());
      let handled = () => {};
      stack.use(q.queue("mail").process(async () => handled()));
      stack.use(
        q
          .topic("events")
          .group("audit")
          .process(async () => handled()),
      );
      const deliver = (send) => Promise.all([new Promise<void>((resolve) => (handled = resolve)), send()]);
      const use = async () => {
        await (await double.submit(1, { delayMs: 1 })).result();
        await deliver(() => q.queue("mail").send("1"));
        await deliver(() => q.topic("events").publish("1"));
        await Promise.all([1, 2].map(() => q.lock("cart").run(() => null)));
      };
      await use();
      return use;
    });
  });

  test("has its own write, even if that waited for the batch of another request", async (t) => {
    registerSdk(t);
    await using q = await open();
    const traceId = () => trace.getActiveSpan()?.spanContext().traceId;
    const [counter, queue, topic] = [q.counter("hits"), q.queue("batched"), q.topic("batched", { partitions: 1 })];
    for (const write of [() => counter.add(1), () => queue.send("1"), () => topic.publish("1")]) {
      await write();
      const request = () => inRequest(() => write().then(traceId));
      const seen = new Set();
      const query = Reflect.get(pg.Client.prototype, "query");
      let second: Promise<unknown> | undefined;
      const { mock } = t.mock.method(pg.Client.prototype, "query", function (this: pg.Client, ...args) {
        seen.add(traceId());
        if (traceId() !== undefined) second ??= context.with(ROOT_CONTEXT, request);
        return Reflect.apply(query, this, args);
      });
      const expected = new Set([await request(), await second]);
      mock.restore();
      seen.delete(undefined);
      assert.deepEqual(seen, expected);
    }
  });
});
