/** The class and data of a child's error, and a class that was not listed, since 0.6. Its large errors, since 0.13. */
import assert from "node:assert/strict";
import { type Scenario, suspend, until, WAIT } from "./scenario.ts";

class Declined extends Error {
  readonly status = 402;
}

function define(q, name, errors) {
  const child = q.tasks.define(`${name}-child`, () => Promise.reject(new Declined("no")), { attempts: 1 });
  const handler = async (_, task) => {
    const { cause } = await task.call("pay", child, null).catch((error) => error);
    await task.receive("close");
    return [cause.status, cause instanceof Declined];
  };
  return { child, parent: q.tasks.define(name, handler, { errors }) };
}

export const copiedErrors: Scenario = {
  async write({ q, name }) {
    const { child, parent } = define(q, name, []);
    await suspend(parent, ["t"]);
    await using _child = child.start().on("failed", () => undefined);
    await using _parent = parent.start();
    await until("the error is stored", async () =>
      assert.equal((await parent.handle("t").status()).waitingFor?.[0].name, "close"),
    );
  },
  async resume({ q, name }) {
    const { parent } = define(q, name, [Declined]);
    await using _worker = parent.start();
    await parent.handle("t").send("close", true);
    assert.deepEqual(await parent.handle("t").result(WAIT), [402, false]);
  },
};

const ROWS = Array.from({ length: 1_000 }, (_, n) => `row ${n} is invalid`);

function defineCheck(q, name) {
  const fail = () => Promise.reject(Object.assign(new Error("invalid"), { rows: ROWS }));
  const child = q.tasks.define(`${name}-child`, fail, { attempts: 1 });
  const handler = async (_, task) => {
    try {
      return await task.call("check", child, null);
    } catch ({ cause }) {
      return cause.rows;
    }
  };
  return { child, parent: q.tasks.define(name, handler) };
}

/** Each parent awaits only one child, which has space for a large error. One child has failed, and one has not started. */
export const largeChildErrors: Scenario = {
  async write({ q, name }) {
    await suspend(defineCheck(q, `${name}-waiting`).parent, ["t"]);
    const { child, parent } = defineCheck(q, `${name}-failed`);
    await suspend(parent, ["t"]);
    await using _child = child.start().on("failed", () => undefined);
    await until("the child has failed", async () => assert.equal((await child.counts()).failed, 1));
  },
  async resume({ q, name }) {
    for (const state of ["waiting", "failed"]) {
      const { child, parent } = defineCheck(q, `${name}-${state}`);
      await using _parent = parent.start();
      await using _child = child.start().on("failed", () => undefined);
      assert.deepEqual(await parent.handle("t").result(WAIT), ROWS);
    }
  },
};
