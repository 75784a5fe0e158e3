/** The PostgreSQL store behind a link with latency. Each of its connections carries one statement at a time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { SlowLink } from "./slow-link.ts";
import { describeOverload, type OverloadTarget } from "./suite.ts";

const PATIENT = { timeoutMs: 60_000 };
/** Four for calls, up to four for leases and the long poll, and the listener. */
const MAX_CONNECTIONS = 9;
const skip = missing(POSTGRES);

type Call = (q: Awaited<ReturnType<typeof connect>>, index: number, timeoutMs: number) => Promise<unknown>;

async function startStore(delayMs: number) {
  const server = await PostgresServer.start({ settings: { fsync: "off" } });
  const link = await SlowLink.open(server.port, { delayMs });
  const q = await connect(server.connectionString.replace(`:${server.port}`, `:${link.port}`), {
    connectTimeoutMs: 60_000,
  });
  return { server, link, q, close: () => q.close().then(() => server.stop()) };
}

function describeCalls(name: string, call: Call): void {
  const start = async (): Promise<OverloadTarget> => {
    const { server, link, q, close } = await startStore(100);
    const hold = await q.lock("held throughout").acquire(PATIENT);
    let hasCrashed = false;
    return {
      links: [link],
      call: (index, timeoutMs) => call(q, index, timeoutMs),
      async crash() {
        hasCrashed = true;
        await server.kill();
        await server.restart();
      },
      check: () => assert.ok(hasCrashed || hold.held, `the lock was lost: ${hold.signal.reason}`),
      close,
    };
  };
  describeOverload(`PostgreSQL's ${name}`, { start, maxConnections: MAX_CONNECTIONS, skip });
}

describeCalls("reads and writes", (q, index, timeoutMs) =>
  index % 2 === 0 ? q.kv.get(`key/${index}`, { timeoutMs }) : q.kv.put(`key/${index}`, "value", { timeoutMs }),
);

describeCalls("locks", async (q, index, timeoutMs) => {
  const hold = await q.lock(`lock/${index}`).acquire({ timeoutMs });
  await hold.release();
});

test("an application with 100 task types starts on a distant server, and keeps its connections", {
  skip,
}, async (t) => {
  const { link, q, close } = await startStore(50);
  t.after(async () => {
    link.isSlow = false;
    await close().then(() => link.close());
  });
  link.isSlow = true;
  const openedBefore = link.opened;
  const types = Array.from({ length: 100 }, (_, n) => q.tasks.type<number, number>(`type-${n}`));
  for (const type of types) type.work((input) => input);
  const call = { timeoutMs: 120_000 };
  const results = await Promise.all(types.map(async (type, n) => (await type.submit(n, call)).result(call)));
  assert.deepEqual(results, [...types.keys()]);
  assert.ok(link.opened - openedBefore <= MAX_CONNECTIONS, `${link.opened - openedBefore} connections were opened`);
});
