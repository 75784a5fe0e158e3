/** State that only 0.11 and later releases write: a stuck saga with its index entry. */
import assert from "node:assert/strict";
import { type Scenario, until, WAIT } from "./scenario.ts";

function define({ api, q, name }, compensate) {
  const plan = api
    .saga()
    .step("first", { run: () => "old", compensate, compensateRetry: { attempts: 1 } })
    .step("second", { run: () => Promise.reject(api.refused("declined")) });
  return q.sagas.define(name, plan);
}

const indexed = ({ q, name }) => q.kv.count({ prefix: `saga/${name}//s/` });

export const stuckSaga: Scenario = {
  async write(context) {
    await using definition = define(context, () => Promise.reject(new Error("no bank")));
    await definition.start(null, { id: "s" });
    await until("the saga is stuck", async () => assert.equal(await indexed(context), 1));
  },
  async resume(context) {
    const undone: string[] = [];
    await using definition = define(context, (_, { output }) => undone.push(output));
    assert.partialDeepStrictEqual(await definition.handle("s").status(), { state: "stuck" });
    await definition.operations.retry("s", { by: "ann", reason: "the bank is back" });
    await assert.rejects(definition.handle("s").result(WAIT), { code: "SAGA_COMPENSATED", message: /declined/ });
    assert.deepEqual([undone, await indexed(context)], [["old"], 0]);
  },
};
