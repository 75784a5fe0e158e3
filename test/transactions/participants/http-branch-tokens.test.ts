/** Tests branch tokens, with handlers that stand for the instances of one service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { httpParticipant } from "../../../src/transactions/http/http-participant.ts";
import { participantHandler } from "../../../src/transactions/http/participant-handler.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";

const secret = "correct horse battery staple";

function setUp(t, limits = {}) {
  const database = new MemoryDatabase("bank");
  const instance = (options = {}) => {
    const work = async (handle) => await handle.set("calls", String(Number(await handle.get("calls")) + 1));
    const handler = participantHandler(new MemoryParticipant(database, nodeClock), {
      secret,
      work,
      ...limits,
      ...options,
    });
    t.after(() => handler.close());
    return handler;
  };
  const proxy = { to: instance(), requests: [] };
  const fetch = (url, init) => {
    proxy.requests.push(new Request(url, init));
    return proxy.to(new Request(url, init));
  };
  const bank = httpParticipant("bank", "http://bank", { secret, fetch, ...limits });
  const begin = async (name = "quorate-1") => {
    const branch = await bank.begin(name, {});
    await branch.handle.call("add");
    return branch;
  };
  return { database, instance, proxy, bank, begin };
}

test("a service that starts after a begin was signed accepts it, and a replayed transaction has no effect", async (t) => {
  const { database, instance, proxy, begin } = setUp(t);
  const startLater = () => instance({ now: () => Date.now() + 30_000 });
  proxy.to = startLater();
  await (await begin()).commitAlone({});
  for (const hasHeader of [true, false]) {
    const restarted = startLater();
    const statuses = [];
    for (const request of proxy.requests) {
      if (!hasHeader) request.headers.delete("quorate-branch-tokens");
      statuses.push((await restarted(request.clone())).status);
    }
    assert.deepEqual(statuses, [hasHeader ? 200 : 401, 409, 409]);
  }
  assert.equal(database.values.get("calls"), "1");
});

test("the branch that a repeated begin has opened takes no call, and neither votes nor commits", async (t) => {
  const { database, instance, proxy, begin } = setUp(t);
  const branch = await begin();
  proxy.to = instance();
  await proxy.to(proxy.requests[0]);
  await assert.rejects(branch.commitAlone({}), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(branch.handle.call("add"), { code: "BRANCH_OVER" });
  await assert.rejects(branch.prepare({}), { code: "BRANCH_OVER" });
  assert.deepEqual([database.inDoubt, [...database.values]], [[], []]);
});

test("commitAlone() reports an abort that the branch's own instance knows of, also after a lost response", async (t) => {
  const { proxy, bank, begin } = setUp(t);
  const branch = await begin();
  await bank.abort("quorate-1", {});
  const holder = proxy.to;
  proxy.to = async (request) => {
    proxy.to = holder;
    await holder(request);
    return new Response("", { status: 502 });
  };
  await assert.rejects(branch.commitAlone({}), { code: "BRANCH_OVER" });
});

test("a prepared branch counts toward maxBranches only until any instance has finished it", async (t) => {
  const { instance, proxy, bank, begin } = setUp(t);
  const holder = instance({ maxBranches: 1 });
  proxy.to = holder;
  await (await begin()).prepare({});
  await assert.rejects(begin("quorate-2"), { code: "EXHAUSTED" });
  proxy.to = instance();
  await bank.commit("quorate-1", {});
  proxy.to = holder;
  await begin("quorate-3");
  await assert.rejects(begin("quorate-4"), { code: "EXHAUSTED" });
});

test("the token does not count toward maxBytes", async (t) => {
  const { instance, proxy, bank } = setUp(t, { maxBytes: 200 });
  const result = "x".repeat(200 - '{"body":""}'.length);
  const body = "x".repeat(200 - '{"path":"add","body":""}'.length);
  proxy.to = instance({ work: () => result });
  const { handle } = await bank.begin("quorate-1", {});
  assert.equal(await handle.call("add", body), result);
  await assert.rejects(handle.call("add", `${body}x`), /has 201 bytes: send at most 200/);
});
