/** Coordinators and services of the latest release work with current ones over real sockets, in both directions. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import * as current from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const secret = "a secret with ü, € and 😀";
const CALL = { timeoutMs: 30_000 };

test(`a sole service of ${LATEST} commits no abandoned write`, { skip: missingHistory(LATEST) }, async (t) => {
  const old = await importLatest<typeof current>("./core");
  const open = () => new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
  await using q = new current.Quorate(open());
  await using store = new old.Quorate(open());
  const work = (keys, { path }) => keys.put(path, "paid");
  const handler = old.participantHandler(old.kvParticipant("bank", store.kv), { secret, work });
  t.after(() => handler.close());
  const fetch = async (url, init) => {
    const response = await handler(new Request(url, init));
    return Buffer.from(init.body).includes('"lost"') ? new Response("", { status: 400 }) : response;
  };
  const bank = current.httpParticipant("bank", "http://bank", { secret, fetch });
  await q.transaction(async (tx) => {
    await tx.on(bank).call("kept");
    await assert.rejects(tx.on(bank).call("lost"));
  });
  const stored = await Promise.all(["kept", "lost"].map(async (key) => (await store.kv.get(key)) !== null));
  assert.deepEqual(stored, [true, false]);
});

for (const side of ["coordinator", "service"]) {
  test(`a ${side} of ${LATEST} commits with a current peer`, { skip: missingHistory(LATEST) }, async (t) => {
    const old = await importLatest<typeof current>("./core");
    const { coordinator, service } = { coordinator: current, service: current, [side]: old };
    const database = new MemoryDatabase("bank");
    const handler = service.participantHandler(new MemoryParticipant(database, nodeClock), {
      secret,
      work: async (handle, { path, body }) => {
        await handle.set(path, String(body));
        return body;
      },
    });
    const server = createServer(service.nodeListener(handler)).listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close().closeAllConnections());
    const url = `http://127.0.0.1:${(server.address() as { port: number }).port}`;

    const bank = coordinator.httpParticipant("bank", url, { secret });
    const branch = await bank.begin("quorate-1", CALL);
    // Bodies below and above 64 KiB are hashed by different code.
    const bodies = { small: "ü€😀", large: "€".repeat(100_000) };
    for (const [path, body] of Object.entries(bodies)) assert.equal(await branch.handle.call(path, body), body);
    assert.equal(await branch.prepare(CALL), "yes");
    await bank.commit("quorate-1", CALL);
    assert.deepEqual(Object.fromEntries(database.values), bodies);

    const stranger = coordinator.httpParticipant("bank", url, { secret: "another secret, long enough" });
    await assert.rejects(stranger.begin("quorate-2", CALL), { code: "UNAUTHENTICATED" });
  });
}
