/** A registered class in an input, a step, a thrown error and the output of `structured()`, and a step with a lost getter. */
import assert from "node:assert/strict";
import { notAgain, type Scenario, untilSuspended, WAIT } from "./scenario.ts";

class Cents {
  readonly amount: bigint;

  constructor(amount: bigint) {
    this.amount = amount;
  }
}

class Payment {
  readonly at = new Date(1);

  get declined(): boolean {
    return this.at.getTime() === 0;
  }
}

const classes = { Cents: { class: Cents, toJSON: ({ amount }) => amount, fromJSON: (json) => new Cents(json) } };
const FEE = new Cents(5n);

/** Another client on the same store registers the classes for both. It has no session, so it needs no closing. */
async function workflows({ api, load, q, name }, step) {
  new api.Quorate(q.store, { classes });
  const handler = async (input, task) => {
    const { fee, payment } = await task.step("value", () => step({ fee: FEE, payment: new Payment() }));
    const error = await task
      .step("error", () => Promise.reject(step(Object.assign(new Error("no"), { fee: FEE }))), { attempts: 1 })
      .catch((thrown) => thrown);
    await task.receive("go");
    return [input, fee, error.fee, payment.at, "declined" in payment];
  };
  const { structured } = await load("./codec");
  return [q.tasks.define(name, handler), q.tasks.define(`${name}-structured`, handler, { codec: structured() })];
}

export const registeredClasses: Scenario = {
  async write(context) {
    for (const type of await workflows(context, (value) => value)) {
      const worker = type.start();
      await untilSuspended(await type.submit(FEE, { id: "open" }));
      await worker.drain();
    }
  },
  async resume(context) {
    for (const [at, type] of (await workflows(context, notAgain)).entries()) {
      await using _worker = type.start();
      await type.handle("open").send("go");
      assert.deepEqual(await type.handle("open").result(WAIT), [FEE, FEE, FEE, new Date(1), at === 0]);
    }
  },
};
