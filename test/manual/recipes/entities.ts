/** The recipes with entities, under the faults of faults.ts. The workers serve the requests, so the faults hit those too. */
import assert from "node:assert/strict";
import { recipe } from "./faults.ts";

/** Longer than a crash holds up its task. */
const SETTLE_MS = 12_000;

/** Remembers each request, so that `repeat` can send it again, and requires the same response. */
function requests() {
  const sent = [];
  return {
    through: (serve) => (request) => {
      const response = serve(request);
      sent.push({ request, response });
      return response;
    },
    repeat: (app) =>
      Promise.all(sent.map(async ({ request, response }) => assert.equal(await request(app), await response))),
  };
}

export const credits = recipe("credits", () => {
  const { through, repeat } = requests();
  return {
    date: "2030-01-31T23:58Z",
    services: () => ({}),
    async play({ accounts }, sleep, skip, serve) {
      const send = through(serve);
      const call = (name, id, amount) => send((app) => app[name]("ada", id, amount));
      await call("topUp", "p", 200);
      assert.equal(await call("reserve", "a", 201), "no credits");
      assert.equal(await call("reserve", "b", 60), "ok");
      assert.equal(await call("reserve", "c", 41), "monthly quota");
      assert.equal(await call("reserve", "d", 30), "ok");
      assert.equal(await call("reserve", "e", 1), "too many at once");
      for (const cost of [61, -1, Number.NaN]) await assert.rejects(accounts.get("ada").settle("b", cost), RangeError);
      assert.equal(await call("finish", "b", 25), true);
      assert.equal(await call("reserve", "f", 45), "ok");
      skip(180_000);
      // The refund of January's reservation must not add to February's quota.
      assert.equal(await call("finish", "f", 5), true);
      assert.equal(await call("reserve", "g", 100), "ok");
      assert.equal(await call("finish", "d", 0), true);
      assert.equal(await call("reserve", "h", 1), "monthly quota");
      skip(600_000);
      await sleep(SETTLE_MS);
      assert.equal((await accounts.read("ada")).credits, 170, "a worker has refunded the abandoned reservation");
      assert.equal(await call("finish", "g", 100), false);
    },
    repeat,
    deploy: [
      ["used: 0, holds", "used: 0, requests: 0, holds"],
      ["state.used += amount;", "state.used += amount; checkAmount(++state.requests);"],
    ],
    async check(_, { accounts }) {
      const { requests: _added, ...state } = await accounts.read("ada");
      assert.deepEqual(state, { credits: 170, month: "2030-02", used: 0, holds: new Map() });
    },
  };
});

export const liveView = recipe("live-view", () => {
  const { through, repeat } = requests();
  const seen = [];
  /** Like the page, it reconnects when its server ends. */
  async function view({ respond }) {
    const leave = new AbortController();
    const { body } = await respond(new Request("http://localhost/events?poll=p", { signal: leave.signal }));
    for await (const chunk of body) {
      seen.push(JSON.parse(/^data: (.*)\n\n$/.exec(Buffer.from(chunk).toString())[1]).votes);
      if (seen.at(-1) === 5) leave.abort();
    }
  }
  return {
    services: () => ({}),
    async play(_, sleep, _skip, serve) {
      const viewing = serve(view);
      for (let votes = 1; votes <= 5; votes++) {
        await sleep(500);
        assert.equal(await through(serve)(({ vote }) => vote("p", `vote-${votes}`)), votes);
      }
      await viewing;
    },
    repeat,
    deploy: [["({ votes: 0 })", "({ votes: 0, isOpen: true })"]],
    async check(_, { polls }) {
      assert.deepEqual([...new Set(seen)], [0, 1, 2, 3, 4, 5]);
      assert.deepEqual(
        seen,
        seen.toSorted((a, b) => a - b),
      );
      assert.equal((await polls.read("p")).votes, 5);
    },
  };
});

function providerWith(variant: string, failure?: "request" | "response") {
  return recipe(
    "provider",
    () => {
      let [outcome, questions] = [undefined, 0];
      function charge() {
        if (failure !== "request") outcome ??= "paid";
        if (failure !== undefined) throw new Error("timeout");
        return outcome;
      }
      function close() {
        if (++questions === 1) throw new Error("unavailable");
        return (outcome ??= "not paid");
      }
      const pay = ({ orders }) => orders.get("o").pay(49);
      return {
        services: (outside) => ({ provider: { charge: outside(charge), close: outside(close) } }),
        play: (_, sleep, _skip, serve) => serve(pay).then(() => sleep(2 * SETTLE_MS)),
        repeat: pay,
        async cancel({ charge, ask }) {
          for (const type of [charge, ask]) for await (const { id } of type.list()) await type.handle(id).cancel();
        },
        deploy: [['({ status: "new" })', '({ status: "new", currency: "EUR" })']],
        async check(fault, { q, orders, charge }) {
          assert.equal((await orders.read("o")).status, outcome);
          if (fault !== "cancel") assert.equal(outcome, failure === "request" ? "not paid" : "paid");
          assert.equal((await Array.fromAsync(charge.list())).length, 1);
          assert.equal(await q.tasks.count({ state: ["blocked", "waiting", "running"] }), 0);
        },
      };
    },
    variant,
  );
}

export const provider = providerWith("");
export const providerLosingRequests = providerWith(" whose charges never arrive", "request");
export const providerLosingResponses = providerWith(" whose responses are lost", "response");
