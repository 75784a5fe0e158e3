import assert from "node:assert/strict";
import { test } from "node:test";
import { never, setUpHandler } from "./handler-fixture.ts";

const WRAPPERS = {
  directly: (start) => start(),
  "through then": (start) => start().then((value) => value),
  "through finally": (start) => start().finally(() => undefined),
  "through an async function": async (start) => await start(),
  "returned by an async function": async (start) => start(),
};

/** The members end in this order: failure, step, call, sleep, receive. */
const EXPECTED = {
  all: "no",
  race: "no",
  any: "step",
  allSettled: ["receive", "sleep", "call", "step", "no"],
};

for (const [how, wrap] of Object.entries(WRAPPERS)) {
  for (const [combinator, expected] of Object.entries(EXPECTED)) {
    test(`Promise.${combinator} over all kinds of steps, ${how}, gives the same result in every run`, async () => {
      const { world, q, run, start, pause, name, assertClean, warnings } = setUpHandler();
      const child = q.tasks.define("child", () => pause(1_000, "call"));
      child.start();
      const seen = [];
      const runs: string[] = [];
      const { task } = await start(async (_, { step, sleep, receive, call }) => {
        const members = [
          () => receive("receive"),
          () => sleep("sleep", 3_000).then(() => "sleep"),
          () => call("call", child, null),
          () => step("step", () => pause(200, runs.push("step") && "step")),
          () =>
            step("failure", () => pause(100).then(() => Promise.reject(new Error(runs.push("failure") && "no"))), {
              attempts: 1,
            }),
        ];
        const result = await Promise[combinator](members.map(wrap)).catch((error) => error.message);
        seen.push(Array.isArray(result) ? result.map(({ value, reason }) => value ?? reason.message) : result);
        await sleep("after", 10_000);
      });
      await world.advance(5_000);
      await run(task.send("receive", "receive"));
      await run(task.result());
      assert.ok(seen.length >= 2);
      for (const result of seen) assert.deepEqual(result, expected);
      assert.deepEqual(runs.sort(), ["failure", "step"]);
      assert.deepEqual(warnings(), []);
      await assertClean(name);
    });
  }

  test(`a sleep and a message end while a step runs, ${how}, and the task ends without the step`, async () => {
    const { world, run, start } = setUpHandler();
    let signal;
    const { task } = await start(async (_, { step, sleep, receive }) => {
      const slow = wrap(() => step("slow", (context) => never((signal = context.signal))));
      await Promise.race([slow, wrap(() => sleep("limit", 1_000))]);
      return await Promise.race([slow, wrap(() => receive("stop"))]);
    });
    await world.advance(2_000);
    await run(task.send("stop", "stopped"));
    assert.equal(await run(task.result()), "stopped");
    assert.match(signal.reason.message, /has ended without this step/);
  });

  test(`a timeout that throws, ${how}, does not wait for the step that has lost`, async () => {
    const { resultOf } = setUpHandler();
    const handler = (_, { step, sleep }) =>
      Promise.race([wrap(() => step("slow", never)), sleep("limit", 1_000).then(() => assert.fail("too slow"))]);
    await assert.rejects(resultOf(handler, { attempts: 1 }), /too slow/);
  });

  // An async function hides the race, so the second receive would overtake the first.
  const isRefused = how.includes("async");
  test(`a reminder loop ${isRefused ? "is refused" : "gets every message"}, with its receive passed ${how}`, async () => {
    const { world, run, start, pause, warnings } = setUpHandler();
    const { task } = await start(async (_, { step, sleep, receive }) => {
      const replies = [];
      while (replies.length < 2) {
        const reply = await Promise.race([wrap(() => receive("reply")), sleep("remind", 10_000)]);
        if (reply !== undefined) replies.push(await step("handle", () => pause(500, reply)));
      }
      return replies;
    });
    await world.advance(25_000);
    if (isRefused) return await assert.rejects(run(task.result()), /while an earlier one is still waiting.*task\.race/);
    await run(Promise.all([task.send("reply", 1), task.send("reply", 2)]));
    assert.deepEqual(await run(task.result()), [1, 2]);
    assert.deepEqual(warnings(), []);
  });
}

test("a deadline that has already passed wins a later race, whose receive takes no message", async () => {
  const { world, run, start } = setUpHandler();
  const { task } = await start(async (_, { sleep, receive }) => {
    const deadline = sleep("deadline", 1_000);
    await deadline;
    await Promise.race([receive("reply"), deadline]);
    await sleep("pause", 10_000);
    return await receive("reply", { timeoutMs: 0 });
  });
  await world.advance(5_000);
  await run(task.send("reply", "kept"));
  assert.equal(await run(task.result()), "kept");
});

test("concurrent receives of one name get the messages in order", async () => {
  const { world, run, start, warnings } = setUpHandler();
  const { task } = await start((_, { receive }) => Promise.all([0, 1, 2].map(async () => await receive("vote"))));
  for (const vote of ["a", "b", "c"]) {
    await world.advance(1_000);
    await run(task.send("vote", vote));
  }
  assert.deepEqual(await run(task.result()), ["a", "b", "c"]);
  assert.deepEqual(warnings(), []);
});

test("a message stops loops of steps that take no time", async () => {
  const { resultOf, q, name } = setUpHandler();
  const steps = await resultOf(async (_, { id, step, receive }) => {
    let [isStopped, count] = [false, 0];
    void receive("stop").then(() => (isStopped = true));
    const loop = async (branch) => {
      while (!isStopped) {
        if (++count === 10) void q.tasks.type(name).handle(id).send("stop", true);
        await step(branch, () => count);
      }
    };
    await Promise.all([loop("a"), loop("b")]);
    return count;
  });
  assert.ok(steps < 100, String(steps));
});

test("a wait counts from its call, and suspends the task only once it is awaited", async () => {
  const { resultOf, store, pause, warnings } = setUpHandler();
  let runs = 0;
  await resultOf(async (_, { step, sleep, receive }) => {
    runs++;
    void receive("never");
    const later = sleep("later", 10_000);
    await pause(100);
    await step("work", () => pause(5_000));
    await later;
  });
  assert.equal(runs, 2);
  assert.ok(store.clock.now() >= 10_000 && store.clock.now() < 12_000);
  assert.deepEqual(warnings(), []);
});

test("a suspension runs neither catch nor finally", async () => {
  const { resultOf } = setUpHandler();
  const events = [];
  await resultOf(async (_, { sleep, signal }) => {
    signal.addEventListener("abort", () => events.push("abort"));
    try {
      await sleep("pause", 1_000.5);
    } catch {
      events.push("catch");
    } finally {
      events.push("finally");
    }
  });
  assert.deepEqual(events, ["abort", "finally"]);
});

test("a wait that one branch awaits still ends after its callbacks have lost a race", async () => {
  const result = await setUpHandler().resultOf(async (_, { sleep }) => {
    const long = sleep("long", 10_000);
    const branch = (async () => await long)();
    const winner = await Promise.race([
      long.then(
        () => "long",
        () => "failed",
      ),
      sleep("short", 1_000).then(() => "short"),
    ]);
    await branch;
    return winner;
  });
  assert.equal(result, "short");
});

test("one deadline ends a loop of races, and the messages that the loop has not reached are kept", async () => {
  const { world, run, start, pause } = setUpHandler();
  const { task } = await start(async (_, { step, sleep, receive }) => {
    const [deadline, bids] = [sleep("deadline", 10_000), []];
    for (let bid; (bid = await Promise.race([receive("bid"), deadline])) !== undefined;) {
      bids.push(await step("record", () => pause(3_000, bid)));
    }
    await sleep("pause", 20_000);
    return [bids, await receive("bid")];
  });
  for (const [afterMs, bid] of [
    [1_000, "a"],
    [7_000, "b"],
    [1_000, "c"],
    [1_500, "late"],
  ]) {
    await world.advance(afterMs);
    await run(task.send("bid", bid));
  }
  assert.deepEqual(await run(task.result()), [["a", "b"], "c"]);
});

test("a timeout wins over a nested Promise.all in every run, even if its messages arrive later", async () => {
  const { world, run, start } = setUpHandler();
  const { task } = await start(async (_, { sleep, receive }) => {
    const votes = Promise.all(["a", "b"].map(async (voter) => await receive(voter)));
    const outcome = await Promise.race([votes, sleep("limit", 5_000).then(() => "late")]);
    await sleep("pause", 20_000);
    return outcome;
  });
  await run(task.send("a", 1));
  await world.advance(10_000);
  await run(task.send("b", 2));
  assert.equal(await run(task.result()), "late");
});
