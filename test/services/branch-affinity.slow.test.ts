/** Tests which instance receives the requests of a transaction's branch through `serviceFetch`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { serviceFetch } from "../../src/client/discovery/adapters/service-fetch.ts";
import { nodeClock } from "../../src/shared/node/clock.ts";
import { httpParticipant } from "../../src/transactions/http/http-participant.ts";
import { participantHandler } from "../../src/transactions/http/participant-handler.ts";
import { MemoryDatabase, MemoryParticipant } from "../../src/transactions/testing/memory-participant.ts";
import { realServices } from "./real-time.ts";

const secret = "correct horse battery staple";
const NAME = "quorate-1";
/** Longer than any test may take, so that no timeout rescues a request. */
const NEVER_MS = 3_600_000;

const refuse = () => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }));
const freeze = () => new Promise(() => undefined);

/** Begins a branch with one call on one of three instances. */
async function setUp(t) {
  const services = realServices();
  const database = new MemoryDatabase("bank");
  const instances = [];
  for (const port of [1, 2, 3]) {
    const work = (handle, { key }) => handle.set(key, "done");
    const handle = participantHandler(new MemoryParticipant(database, nodeClock), { secret, work });
    const registration = await services.register({ service: "bank", address: "127.0.0.1", port });
    t.after(() => Promise.all([handle.close(), registration.release()]));
    instances.push({ handle, registration, requests: [] });
  }
  const balanced = serviceFetch(services, {
    policy: "roundRobin",
    timeoutMs: NEVER_MS,
    fetch: (url, init) => {
      const instance = instances[Number(url.port) - 1];
      instance.requests.push(url.pathname.split("/").at(-1));
      return instance.handle(new Request(url, init));
    },
  });
  t.after(() => balanced.close());
  const fetch = (url, init) => balanced(url, { ...init });
  const bank = httpParticipant("bank", "http://bank", {
    secret,
    fetch,
    timeoutMs: NEVER_MS,
    attemptTimeoutMs: NEVER_MS,
  });
  const branch = await bank.begin(NAME, {});
  await branch.handle.call("add");
  return { database, instances, bank, branch, holder: instances.find(({ requests }) => requests.length > 0) };
}

test("a branch stays on its instance while that drains, and new branches begin on the others", async (t) => {
  const { database, instances, bank, branch, holder } = await setUp(t);
  await holder.registration.drain();
  await branch.handle.call("add");
  await branch.prepare({});
  await bank.commit(NAME, {});
  for (const number of [2, 3, 4]) await bank.begin(`quorate-${number}`, {});
  assert.deepEqual(holder.requests, ["begin", "call", "call", "prepare", "commit"]);
  assert.ok(instances.every(({ requests }) => requests.includes("begin")));
  assert.equal(database.values.size, 2);
});

test("an open branch stays on an instance that loses a response or is slow", async (t) => {
  const { instances, branch, holder } = await setUp(t);
  const { handle } = holder;
  const faults = [
    () => Promise.reject(new Error("reset")),
    () => new Response("", { status: 502 }),
    () => sleep(1_200),
  ];
  holder.handle = async (request) => (await faults.shift()?.()) ?? (await handle(request));
  await branch.handle.call("add");
  assert.equal(await branch.prepare({}), "yes");
  assert.equal(instances.filter(({ requests }) => requests.length > 0).length, 1);
});

test("an open branch fails without a timeout if its instance is gone", { timeout: 60_000 }, async (t) => {
  const { branch, holder } = await setUp(t);
  holder.handle = refuse;
  await assert.rejects(branch.prepare({}), { code: "BRANCH_OVER" });
});

test("another instance votes for one that died after it had prepared", { timeout: 60_000 }, async (t) => {
  const { branch, holder } = await setUp(t);
  const { handle } = holder;
  holder.handle = async (request) => {
    await handle(request);
    holder.handle = refuse;
    throw new Error("reset");
  };
  assert.equal(await branch.prepare({}), "yes");
});

for (const [state, fault] of Object.entries({ gone: refuse, frozen: freeze })) {
  test(`another instance finishes a prepared branch whose own is ${state}`, { timeout: 60_000 }, async (t) => {
    const { database, bank, branch, holder } = await setUp(t);
    await branch.prepare({});
    holder.handle = fault;
    assert.equal(await bank.records.replace(NAME, null, "record", {}), true);
    assert.equal(await bank.status(NAME, {}), "prepared");
    await bank.commit(NAME, {});
    assert.deepEqual([database.inDoubt, database.values.size], [[], 1]);
  });
}
