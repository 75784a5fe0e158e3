/** A compensation that is both a step and a cleanup has one idempotency key. Any other cleanup keeps its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../src/core.ts";
import { addClient } from "../jobs/program.ts";
import { never, setUpHandler } from "./handler-fixture.ts";

const broken = () => Promise.reject(new NonRetryableError("broken"));
const down = () => Promise.reject(new Error("down"));
const ignore = () => undefined;
const STEP = "refund:1";
const CLEANUP = "onCancel: refund:1";

/** Runs `body`, which then waits. `refund` records its keys without the run, and calls the next of `outcomes`. */
async function begin(body, outcomes = [], options = {}) {
  const fixture = setUpHandler();
  const { world, run, name } = fixture;
  const keys = [];
  const refund = ({ key }) => {
    keys.push(decodeURIComponent(key.split(":step:")[1]));
    return outcomes.shift()?.();
  };
  const startWorker = (handler = body) => {
    const client = addClient(world);
    const waiting = (_, task) => handler(task, refund, client.q.tasks.type("child")).then(() => task.receive("never"));
    client.q.tasks
      .define(name, waiting, { retry: () => 60_000, ...options })
      .start()
      .on("failed", ignore);
    return client;
  };
  let worker = startWorker();
  const task = await run(fixture.q.tasks.type(name).submit(null));
  const settle = () => world.advance(1_000);
  await settle();
  return {
    ...fixture,
    task,
    keys,
    settle,
    crash: (handler?) => {
      worker.process.kill();
      worker = startWorker(handler);
    },
    cancel: async (given?) => {
      await run(task.cancel(given));
      await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
      return keys;
    },
  };
}

function order({ ship = broken, rethrows = false, first = ignore } = {}) {
  return async (task, refund) => {
    task.onCancel("refund", refund);
    await task.step("charge", ignore);
    try {
      await task.step("ship", ship);
    } catch (error) {
      await task.step("notify", first);
      await task.step("refund", refund);
      if (rethrows) throw error;
    }
  };
}

for (const [state, body, outcomes, expected] of [
  ["has succeeded", order(), [], [STEP]],
  ["is in a backoff", order(), [down], [STEP, STEP]],
  ["is running", order(), [never], [STEP, STEP]],
  ["has failed the task", order(), [broken], [STEP, STEP]],
  ["is not reached yet", order({ first: down }), [], [CLEANUP]],
  ["is not needed", order({ ship: ignore }), [], [CLEANUP]],
] as const) {
  for (const recordStart of [true, false]) {
    test(`an order is refunded under one key if its catch block's step ${state} (recordStart: ${recordStart})`, async () => {
      for (const crashes of [false, true]) {
        const { cancel, crash, assertClean, name } = await begin(body, [...outcomes], { steps: { recordStart } });
        if (crashes) crash();
        assert.deepEqual(await cancel({ keepSteps: true }), expected);
        await assertClean(name);
      }
    });
  }
}

test("keepSteps runs the other cleanups of an order that has refunded and failed", async () => {
  const { cancel } = await begin(async (task, refund) => {
    task.onCancel("release", refund);
    await order({ rethrows: true })(task, refund);
  });
  assert.deepEqual(await cancel({ keepSteps: true }), [STEP, "onCancel: release:1"]);
});

test("the cleanup keeps the step's key after a crash, a backoff and a retry", async () => {
  const { task, run, crash, settle, keys } = await begin(order(), [down, never, down, broken]);
  await run(task.cancel());
  await settle();
  crash();
  await assert.rejects(run(task.result()), /"onCancel: refund" failed/);
  await run(task.retry());
  await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
  assert.deepEqual(keys, Array(5).fill(STEP));
});

test("a later cleanup uses its step's key although a crash has interrupted an earlier one", async () => {
  const outcomes = [never];
  const body = async (task, refund) => {
    task.onCancel("refund", refund);
    task.onCancel("release", () => outcomes.shift()?.());
    await task.step("ship", broken).catch(() => task.step("refund", refund));
  };
  const { task, run, crash, settle, cancel } = await begin(body, [down]);
  await run(task.cancel());
  await settle();
  crash();
  assert.deepEqual(await cancel(), [STEP, STEP]);
});

for (const [difference, body, expected] of [
  [
    "another function",
    ({ step }, refund) => step("ship", broken).catch(() => step("refund", (each) => refund(each))),
    STEP,
  ],
  ["another name", ({ step }, refund) => step("ship", broken).catch(() => step("part", refund)), "part:1"],
  [
    "no failure before it",
    ({ step }, refund) => step("refund", refund).then(() => step("ship", broken).catch(ignore)),
    STEP,
  ],
] as const) {
  test(`a cleanup runs under its own key after a step with ${difference}`, async () => {
    const { cancel } = await begin((task, refund) => (task.onCancel("refund", refund), body(task, refund)));
    assert.deepEqual(await cancel(), [expected, CLEANUP]);
  });
}

test("a cleanup that is registered after the step runs", async () => {
  const { cancel } = await begin(async (task, refund) => {
    await order()(task, refund);
    await order({ ship: ignore })(task, refund);
  });
  assert.deepEqual(await cancel(), [STEP, CLEANUP]);
});

test("in a loop, each step stands for the cleanup of its own iteration", async () => {
  const items = [];
  const body = async (task, refund) => {
    for (const [item, ship] of Object.entries({ a: ignore, b: broken, c: ignore, d: broken }))
      await order({ ship })(task, (step) => (items.push(item), refund(step)));
  };
  const { cancel } = await begin(body, [ignore, down]);
  assert.deepEqual(await cancel(), [STEP, "refund:2", "refund:2", "onCancel: refund:2", "onCancel: refund:4"]);
  assert.equal(items.join(""), "bddca");
});

test("of several cleanups with one function, each step stands for one", async () => {
  const body = async (task, refund) => {
    for (let item = 0; item < 3; item++) task.onCancel("refund", refund);
    await task.step("ship", broken).catch(ignore);
    for (let item = 0; item < 3; item++) await task.step("refund", refund);
  };
  const { cancel } = await begin(body, [ignore, down]);
  assert.deepEqual(await cancel(), [STEP, "refund:2", "refund:2", "onCancel: refund:3"]);
});

for (const [outcomes, expected] of [
  [
    [broken, ignore],
    [STEP, "refund:2"],
  ],
  [
    [ignore, broken],
    [STEP, "refund:2", "refund:2"],
  ],
] as const) {
  test(`of two steps for one cleanup, the last decides, which ends with ${outcomes[1].name}`, async () => {
    const body = async (task, refund) => {
      task.onCancel("refund", refund);
      await task.step("ship", broken).catch(ignore);
      for (let round = 0; round < 2; round++) await task.step("refund", refund).catch(ignore);
    };
    assert.deepEqual(await (await begin(body, outcomes)).cancel(), expected);
  });
}

test("a charge that retry({ from }) repeats gets a new refund", async () => {
  for (const [ship, expected] of [
    [ignore, CLEANUP],
    [down, CLEANUP],
    [broken, "refund:1:1"],
  ] as const) {
    const ships = [broken, ship];
    const { task, run, settle, cancel } = await begin(order({ ship: () => ships.shift()(), rethrows: true }));
    await run(task.retry({ from: "charge" }));
    await settle();
    assert.deepEqual(await cancel({ keepSteps: true }), [STEP, expected]);
  }
});

test("after a retry, a step stands for the cleanup that it follows now", async () => {
  const [items, ships] = [[], [broken, ignore, broken]];
  const { task, run, settle, cancel } = await begin(async (each, refund) => {
    for (const item of "ab")
      await order({ ship: () => ships.shift()(), rethrows: true })(each, (step) => (items.push(item), refund(step)));
  });
  await run(task.retry({ from: "charge" }));
  await settle();
  assert.deepEqual(await cancel({ keepSteps: true }), [STEP, "refund:1:1", "onCancel: refund:2"]);
  assert.equal(items.join(""), "aba");
});

test("a step in finally that a retry has kept is not repeated, whether the replay reaches it or not", async () => {
  for (const ship of [ignore, down]) {
    const ships = [broken, ship];
    const { task, run, settle, cancel } = await begin(async ({ onCancel, step }, refund) => {
      onCancel("refund", refund);
      await step("ship", () => ships.shift()()).finally(() => step("refund", refund));
    });
    await run(task.retry({ keepSteps: true }));
    await settle();
    assert.deepEqual(await cancel(), [STEP]);
  }
});

test("a deploy that keeps the replay from reaching the step does not repeat it", async () => {
  const { crash, cancel } = await begin(order());
  crash(async (task, refund) => {
    task.onCancel("refund", refund);
    await task.step("new", ignore);
  });
  assert.deepEqual(await cancel(), [STEP]);
});

/** The last round stops after `create`, unless it `destroys`. Only the first registers the cleanup, unless each `registers`. */
function previews({
  create = (task, _type) => task.step("create", ignore),
  destroys = false,
  registers = false,
  comment = "comment",
} = {}) {
  return async (task, refund, childType) => {
    for (const round of [1, 2]) {
      if (round === 1 || registers) task.onCancel("refund", refund);
      await create(task, childType);
      if (round === 2 && !destroys) return;
      await task.step(comment, broken).catch(ignore);
      await task.step("refund", refund);
    }
  };
}

/** Calls `action` before the charge and after the refund. */
const around = (action) => async (task, refund) => {
  task.onCancel("refund", refund);
  await action(task);
  await task.step("charge", ignore);
  await task.step("ship", broken).catch(() => task.step("refund", refund));
  await action(task);
};

const repetitionsIn = (warnings) =>
  warnings.map((each) => /^QUORATE_CLEANUP_SKIPPED .* the (\w+ "[^"]+") \(occurrence 2\)/.exec(each)?.[1] ?? each);

for (const [program, body, expected, repetitions] of [
  ["an order that sets its status twice", around((task) => task.step("status", ignore)), [STEP], ['step "status"']],
  ["an order that publishes its status twice", around((task) => task.publish("status", 1)), [STEP], []],
  ["an order that appends to its log twice", around((task) => task.append("log", 1)), [STEP], []],
  ["an order that sleeps twice", around((task) => task.sleep("pause", 10)), [STEP], []],
  ["a loop that has repeated a step", previews(), [STEP], ['step "create"']],
  [
    "a loop that has repeated a child",
    previews({ create: (task, type) => task.spawn("create", type, null) }),
    [STEP],
    ['call "create"'],
  ],
  ["a loop that has undone each round", previews({ destroys: true }), [STEP, "refund:2"], []],
  ["a loop that registers it in each round", previews({ registers: true }), [STEP, CLEANUP], []],
] as const) {
  test(`a step uses up one cleanup of ${program}`, async () => {
    const { cancel, warnings } = await begin(body);
    assert.deepEqual([await cancel(), repetitionsIn(warnings())], [expected, repetitions]);
  });
}

test("children that only follow the step cause no warning", async () => {
  const { cancel, warnings } = await begin(async (task, refund, childType) => {
    await order()(task, refund);
    for (const _ of [1, 2]) await task.spawn("voucher", childType, null);
  });
  assert.deepEqual([await cancel(), warnings()], [[STEP], []]);
});

test("the warning of a skipped cleanup names each task", async () => {
  const { q, name, run, settle, task, warnings } = await begin(previews());
  const tasks = [task, await run(q.tasks.type(name).submit(null))];
  await settle();
  for (const each of tasks) {
    await run(each.cancel());
    await assert.rejects(run(each.result()), { code: "TASK_CANCELLED" });
  }
  assert.deepEqual(
    warnings().map((each) => /of the task (\S+)/.exec(each)[1]),
    tasks.map(({ id }) => id),
  );
});

test("a cancellation warns of repeated work that a deploy keeps the replay from reaching", async () => {
  const { crash, cancel, warnings } = await begin(previews());
  crash(previews({ comment: "renamed" }));
  assert.deepEqual([await cancel(), repetitionsIn(warnings())], [[STEP], ['step "create"']]);
});

test("a cancellation warns of repeated work of which a crash has left no record", async () => {
  const creations = [ignore, never];
  const body = previews({ create: (task) => task.step("create", creations.shift() ?? ignore) });
  const { crash, cancel, warnings } = await begin(body, [], { steps: { recordStart: false } });
  crash();
  assert.deepEqual([await cancel(), repetitionsIn(warnings())], [[STEP], ['step "create"']]);
});

test("a step that succeeds while the cancellation waits for it is not repeated", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { task, run, settle, cancel } = await begin(order(), [() => promise]);
  await run(task.cancel());
  await settle();
  resolve();
  assert.deepEqual(await cancel(), [STEP]);
});
