/** The recipes with workflows, under the faults of faults.ts. */
import assert from "node:assert/strict";
import { NonRetryableError } from "../../../src/core.ts";
import { idempotent, recipe, statesOf } from "./faults.ts";

/** Longer than a crash holds up its task. */
const SETTLE_MS = 12_000;
const codeOf = (promise) =>
  promise.then(
    () => "ok",
    ({ code }) => code,
  );

export const approval = recipe("approval", () => {
  const [mails, payments, replies] = [idempotent(), idempotent(), []];
  let hasDecided = false;
  return {
    services: (outside) => ({ mail: outside(mails.call), pay: outside(payments.call) }),
    async play({ claim, decide }, sleep, skip) {
      await claim("e", 42);
      await sleep(SETTLE_MS);
      skip(3 * 86_400_000);
      await sleep(SETTLE_MS);
      hasDecided = true;
      const approving = codeOf(decide("e", true));
      await sleep(10);
      replies.push(...(await Promise.all([approving, codeOf(decide("e", false))])));
      await sleep(SETTLE_MS);
    },
    repeat: ({ claim, decide }) => claim("e", 42).then(() => hasDecided && decide("e", true)),
    cancel: ({ expense }) => expense.handle("e").cancel(),
    async check(fault, { expense }) {
      const [state, ...others] = await statesOf(expense);
      assert.deepEqual([others, replies[1] === "ok"], [[], false]);
      if (fault === "cancel" && state === "cancelled")
        assert.ok(payments.effects().length <= Number(replies[0] === "ok"));
      else
        assert.deepEqual(
          [state, replies[0], mails.effects(), payments.effects()],
          ["done", "ok", ["Please approve 42 cents", "Please decide"], ["42"]],
        );
    },
  };
});

function refundWith(variant: string, failure?: "before" | "after") {
  return recipe(
    "refund",
    () => {
      const is = { charged: false, refunded: false, shipped: false, stopped: false };
      function ship() {
        if (failure === "before" || is.stopped) throw new NonRetryableError("refused");
        is.shipped = true;
        if (failure === "after") throw new NonRetryableError("timeout");
      }
      const request = ({ place, pack }) => place("o").then(() => codeOf(pack("o")));
      return {
        services: (outside) => ({
          bank: { charge: outside(() => (is.charged = true)), refund: outside(() => (is.refunded = is.charged)) },
          carrier: { ship: outside(ship), stop: outside(() => (is.stopped = !is.shipped)) },
        }),
        async play(app, sleep) {
          await app.place("o");
          await sleep(1_000);
          await request(app);
          await sleep(SETTLE_MS);
        },
        repeat: request,
        cancel: ({ order }) => order.handle("o").cancel(),
        async check(fault, { order }) {
          assert.equal(Number(is.shipped) + Number(is.refunded), Number(is.charged), JSON.stringify(is));
          if (fault === "cancel") assert.match((await statesOf(order)).join(), /^(done|cancelled)$/);
          else assert.equal(await order.handle("o").result(), failure === "before" ? "refunded" : "shipped");
        },
      };
    },
    variant,
  );
}

export const refund = refundWith("");
export const refundWithoutStock = refundWith(" without stock", "before");
export const refundAfterTimeout = refundWith(" with a shipment whose call fails", "after");

export const importing = recipe("import", () => {
  const saved = new Set();
  const upsert = (cents) => {
    if (cents < 0) throw new NonRetryableError("invalid");
    saved.add(cents);
  };
  return {
    services: (outside) => ({ lines: ["1", "", "", "", "-1", "2", "3"], upsert: outside(upsert) }),
    play: ({ importUpload }, sleep) => importUpload("u").then(() => sleep(SETTLE_MS)),
    repeat: ({ importUpload }) => importUpload("u"),
    cancel: ({ imports }) => imports.handle("u").cancel(),
    async check(fault, { imports, push }) {
      const [states, rows] = [await statesOf(imports), await statesOf(push)];
      assert.deepEqual(await push.length(), { blocked: 0, waiting: 0, running: 0 });
      if (fault === "cancel" && states.join() === "cancelled") return;
      const counts = { total: 4, unfinished: 0, done: 3, failed: 1, cancelled: 0 };
      assert.deepEqual([states, rows.length, saved], [["done"], 4, new Set([1, 2, 3])]);
      assert.deepEqual(await imports.handle("u").result(), counts);
    },
  };
});

export const pagedApi = recipe("paged-api", () => {
  const [saved, handles] = [[], []];
  const get = (_, cursor) => ({ status: 200, contacts: [cursor], next: cursor < 3 ? cursor + 1 : null });
  const request = async ({ syncTenant }) => handles.push(await syncTenant("acme"));
  return {
    services: (outside) => ({ get: outside(get), upsert: outside(([page]) => saved.push(page)) }),
    play: (app, sleep) => request(app).then(() => sleep(SETTLE_MS)),
    repeat: request,
    cancel: () => handles[0].cancel(),
    async check(fault, { q, sync }) {
      assert.equal(await q.tasks.count({ state: ["blocked", "waiting", "running"] }), 0);
      const states = (await statesOf(sync)).join();
      // A request after the end starts another sync.
      if (fault === "repeat" && !handles[1].duplicate)
        assert.deepEqual([states, saved.join("")], ["done,done", "123123"]);
      else if (fault === "cancel" && states === "cancelled") assert.ok("123".startsWith(saved.join("")));
      else
        assert.deepEqual(
          [states, [...new Set(saved)], saved.length <= (fault === "crash" ? 4 : 3)],
          ["done", [1, 2, 3], true],
        );
    },
  };
});
