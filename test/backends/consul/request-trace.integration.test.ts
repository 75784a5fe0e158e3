import { test } from "node:test";
import { connect } from "../../../src/backends/consul/index.ts";
import { assertTraceEnds } from "../../integrations/telemetry/request-trace.ts";
import { missing } from "../../support/programs.ts";
import { CONSUL, ConsulServer } from "./server.ts";

test("renewals and watches stay out of the trace that started them", { skip: missing(CONSUL) }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await ConsulServer.start({}), (started) => started.remove());
  await assertTraceEnds(t, async () => {
    const q = stack.use(await connect(`consul://127.0.0.1:${server.port}`, { connectTimeoutMs: 60_000 }));
    stack.use(await q.lock("held").acquire());
    const use = () => Promise.all([1, 2].map(() => q.lock("cart").run(() => q.counter("hits").add(1))));
    await use();
    return use;
  });
});
