/** Notices and replies come from routed notifications, which can be lost or overtake each other. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { deleteOp, prefixRange, putOp } from "../../../src/client/kv/requests.ts";
import { scanAndWatch } from "../../../src/client/kv/scan-and-watch.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT, open, until } from "./clients.ts";
import { traffic } from "./routing-support.ts";

describe("early events", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start({ settings: { fsync: "off" } });
  });
  after(() => server?.stop());

  /** The first client reads the log only for a notification. */
  async function pair(t) {
    const schema = `s${randomUUID().slice(0, 8)}`;
    const own = await open(server.connectionString, { schema, pollMs: 3_600_000 });
    const other = await open(server.connectionString, { schema });
    t.after(() => Promise.all([other.close(), own.close()]));
    return { own, other };
  }

  test("a deletion whose notification was lost does not hide the next notice, nor move the position", async (t) => {
    const { own, other } = await pair(t);
    const [notice, ordered] = ["task/job//g/w/a/m/say", "task/job//g/z/a"];
    const [events, position, stop] = [[], { revision: 0 }, new AbortController()];
    const reader = { onReset: () => undefined, onEvent: ({ type, kv }) => events.push(`${type} ${kv.value}`) };
    const acceptsEarly = ({ kv }) => kv.key === notice;
    const watching = scanAndWatch(own.store, prefixRange("task/job//g/"), reader, stop.signal, {
      position,
      acceptsEarly,
    });
    const write = (op) => other.store.txn({ compare: [], success: [op], failure: [] }, LIMIT);
    await until(() => assert.ok(position.revision > 0 && own.store.routing.carriesEvents));
    await write(putOp(notice, "first"));
    const { header } = await write(putOp(ordered, "before"));
    await until(() => assert.deepEqual(events, ["put first", "put before"]));
    const seen = traffic(t);
    seen.drops = () => seen.notifications.length === 1;
    await write(deleteOp(notice));
    await write(putOp(notice, "second"));
    await until(() => assert.equal(events.at(-1), "put second"));
    assert.equal(position.revision, header.revision);
    await write(putOp(ordered, "after"));
    await until(() => assert.equal(events.at(-1), "put after"));
    // A read of the log for another reason may deliver the deletion in its turn.
    assert.deepEqual(events.slice(-2), ["put second", "put after"]);
    stop.abort();
    await watching;
  });

  test("a running workflow gets requests, and their caller the replies, with one read of the log for each", async (t) => {
    const { own } = await pair(t);
    const { promise, resolve } = Promise.withResolvers<void>();
    const chat = own.tasks.define("chat", async (_, task) => {
      const holding = task.step("hold", () => promise);
      for (let turn = 0; turn < 40; turn++) await (await task.receiveRequest("say")).reply(turn);
      await holding;
    });
    chat.start();
    const handle = await chat.submit(null, LIMIT);
    await until(() => assert.ok(own.store.routing.carriesEvents));
    for (let turn = 0; turn < 10; turn++) await handle.request("say", null, LIMIT);
    const [seen, watch] = [traffic(t), t.mock.method(own.store, "watch")];
    for (let turn = 10; turn < 40; turn++) assert.equal(await handle.request("say", null, LIMIT), turn);
    // Each new watch reads the log once. On a busy machine, a slow request has more watches, whose events need reads.
    const budget = 30 + 2 * (watch.mock.callCount() - 30) + 10;
    const reads = seen.statements.filter((text) => text.includes(".changes(")).length;
    assert.ok(reads >= 30 && reads <= budget, `${reads} reads`);
    resolve();
    await handle.result(LIMIT);
  });
});
