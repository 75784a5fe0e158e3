/** Tests `perKey.fair` on every store. Handlers of the busy key finish only when the test lets them, so no result depends on speed. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

const BACKLOG = 40;
const SLOTS = 2;

describe("fair keys", { skip, timeout: 240_000 }, () => {
  let fixture: BehaviourFixture;
  before(async () => {
    fixture = await fixtureFromEnvironment();
  });
  after(() => fixture?.stop());

  /**
   * Runs a new key's task beside a backlog, and checks how many tasks of the backlog start before it has finished.
   * @param turns how often the new task needs a handler
   */
  async function check(t, name, turns, startWorker, options = {}) {
    const type = fixture.clients[0].tasks.type(name, { perKey: { fair: true }, retry: () => 1 });
    const until = async (isTrue) => {
      while (!(await isTrue())) await pause(5, null, { signal: t.signal });
    };
    const held: (() => void)[] = [];
    let [starts, newStarts, isOver] = [0, 0, false];
    const run = async (input) => {
      if (input === "new") newStarts += 1;
      if (input !== "busy" || isOver) return;
      starts += 1;
      await new Promise<void>((resolve) => held.push(resolve));
    };
    await type.submitAll(Array.from({ length: BACKLOG }, () => ({ input: "busy", key: "busy", ...options })));
    const worker = startWorker(type, run).on("failed", () => undefined);
    t.after(() => {
      isOver = true;
      for (const release of held) release();
      return worker.drain();
    });
    await until(() => held.length > 0);
    const handle = await type.submit("new", { key: "new", ...options });
    // The worker learns of admissions and dependencies through one watch. So once it has released a later dependent task, it knows of the admission.
    const other = fixture.clients[0].tasks.type(`${name}-other`);
    const ended = await other.submit(null);
    await ended.cancel();
    const catchUp = async () => {
      const probe = await type.submit("probe", { after: [ended], join: "settled", delayMs: 3_600_000 });
      await until(async () => (await probe.status()).stage === "delayed");
    };
    await until(async () => {
      const { stage } = await handle.status();
      // The stage is already "ready" when a delay has ended, so only the ticket shows the admission.
      const isAdmitted = (await fixture.clients[0].kv.count({ prefix: `task/${name}//g/ticket/new/` })) > 0;
      // A claimed task waits for its batch, or for a handler while the backlog has all of them.
      const waitsInWorker = stage === "running" && (newStarts === 0 || (newStarts < turns && held.length === SLOTS));
      if ((isAdmitted || waitsInWorker) && held.length > 0) {
        const releases = held.splice(0);
        await catchUp();
        for (const release of releases) release();
      }
      return stage === "done";
    });
    // Besides the wait, the backlog fills the handlers before each turn and after the last.
    assert.ok(starts <= (4 * turns + 1) * SLOTS, `${starts} of ${BACKLOG} tasks started first`);
  }

  const concurrency = { concurrency: SLOTS };

  test("with delays", (t) => check(t, "fair-delays", 1, (type, run) => type.work(run, concurrency), { delayMs: 20 }));

  test("with retries", (t) =>
    check(t, "fair-retries", 2, (type, run) =>
      type.work(async (input, { attempt }) => {
        await run(input);
        if (attempt === 1) throw new Error("injected failure");
      }, concurrency),
    ));

  test("with batches", (t) =>
    check(t, "fair-batches", 1, (type, run) =>
      type.workBatch(
        async (tasks) => {
          await Promise.race(tasks.map(({ input }) => run(input)));
        },
        { size: SLOTS, maxWaitMs: 10 },
      ),
    ));

  test("with workflows", (t) =>
    check(t, "fair-workflows", 2, (type, run) =>
      type.work(async (input, task) => {
        await task.step("before", () => run(input));
        await task.sleep("rest", 300);
        await task.step("after", () => run(input));
      }, concurrency),
    ));
});
