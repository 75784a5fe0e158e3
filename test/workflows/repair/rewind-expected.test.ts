/** A rewind with `expected` does what its dry run has listed, or nothing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../../src/core.ts";
import { addClient } from "../../jobs/program.ts";
import { setUp } from "../fixture.ts";

const REWIND = { from: "reserve", messages: "discard", includeFailed: true } as const;
const CHARGE_MS = 2_000;

/** Runs "reserve", `wait`, a slow "charge" and a last wait. It returns while the task is in `wait`. */
async function start(wait) {
  const f = setUp();
  const runs = [];
  const type = f.q.tasks.define("order", async (_, task) => {
    await task.step("reserve", () => runs.push("reserve"));
    await wait(task);
    await task.step("charge", () => {
      runs.push("charge");
      return new Promise((resolve) => f.store.clock.after(CHARGE_MS, resolve));
    });
    await task.receive("end");
  });
  type.start().on("failed", () => undefined);
  const handle = await f.run(type.submit(null, { id: "1" }));
  await f.world.advance(1_000);
  const operator = addClient(f.world);
  const rewind = (options) =>
    f.run(
      operator.q.tasks
        .type("order")
        .handle("1")
        .rewind({ ...REWIND, ...options }),
    );
  return { ...f, runs, handle, operator, rewind, expected: await rewind({ dryRun: true }) };
}

const approval = (task) => task.receive("approval");
const refused = (message) => ({ code: "FAILED_PRECONDITION", message });

test("an unchanged task is rewound, once for each id, also by a dry run that has passed through JSON", async () => {
  const { world, runs, rewind, expected } = await start(approval);
  const options = { id: "fix", expected: JSON.parse(JSON.stringify(expected)) };
  assert.deepEqual(await rewind(options), expected);
  assert.equal((await rewind(options)).outcome, "duplicate");
  await world.advance(1_000);
  assert.deepEqual(runs, ["reserve", "reserve"]);
  for (const wrong of [true, {}, { ...expected, steps: [null] }])
    await assert.rejects(rewind({ expected: wrong }), { code: "INVALID_ARGUMENT", message: /result of a dry run/ });
});

test("a step or message that the dry run did not list refuses the rewind", async () => {
  const { world, run, runs, handle, rewind, expected } = await start(approval);
  await run(handle.send("other", 1, { id: "m" }));
  await assert.rejects(rewind({ expected }), refused(/also affect the pending message "other" \(ID "m"\)/));
  await run(handle.send("approval"));
  await world.advance(5_000);
  await assert.rejects(rewind({ expected }), refused(/also affect the step "charge": check a new dry run/));
  const later = await rewind({ dryRun: true });
  assert.deepEqual(runs, ["reserve", "charge"]);
  assert.equal((await rewind({ expected: later })).outcome, "rewound");
  await world.advance(1_000);
  await assert.rejects(rewind({ expected: later }), refused(/no longer affect the step "charge"/));
});

test("a step that has started since the dry run refuses the rewind, and is not interrupted", async () => {
  const { world, runs, rewind, expected } = await start((task) => task.sleep("pause", 5_000));
  while (runs.length < 2) await world.advance(100);
  await assert.rejects(rewind({ expected }), refused(/may be running a step/));
  await world.advance(20_000);
  assert.deepEqual(runs, ["reserve", "charge"]);
});

test("a running task is rewound if the dry run has said that it is running", async () => {
  const { world, runs, rewind, expected } = await start(() => undefined);
  assert.equal(expected.mayBeRunning, true);
  await world.advance(5_000);
  await rewind({});
  while (runs.length < 4) await world.advance(100);
  assert.equal((await rewind({ expected: await rewind({ dryRun: true }) })).outcome, "rewound");
});

test("the comparison holds at the write: a task that moves on just before it is not rewound", async () => {
  const { world, store, runs, handle, operator, rewind, expected } = await start(approval);
  const txn = operator.store.txn.bind(operator.store);
  operator.store.txn = async (request, options) => {
    if (request.success.some(({ type }) => type === "put")) {
      operator.store.txn = txn;
      await handle.send("approval");
      await new Promise((resolve) => store.clock.after(3 * CHARGE_MS, resolve));
    }
    return await txn(request, options);
  };
  await assert.rejects(rewind({ expected }), refused(/also affect the step "charge"/));
  await world.advance(20_000);
  assert.deepEqual(runs, ["reserve", "charge"]);
});

test("a failed task is rewound only with the steps that were listed", async () => {
  let failing = "check";
  const fail = (name) => () => {
    if (failing === name) throw new NonRetryableError("declined");
  };
  const { world, run, handle, rewind, expected } = await start(async (task) => {
    for (const name of ["check", "book"]) await task.step(name, fail(name));
  });
  failing = "book";
  await run(handle.retry());
  await world.advance(1_000);
  await assert.rejects(rewind({ expected }), refused(/also affect the step "book"/));
  assert.equal((await rewind({ expected: await rewind({ dryRun: true }) })).outcome, "rewound");
});
