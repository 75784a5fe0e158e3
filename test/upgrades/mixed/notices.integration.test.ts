/** A workflow that one version holds gets requests and messages from the other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { waitingWorkflow } from "../../workflows/resumption-fixture.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);
const Old = skip ? undefined : (await importLatest("./core")).Quorate;

for (const [name, Holder, Other] of [
  [LATEST, Old, Quorate],
  ["this release", Quorate, Old],
]) {
  test(`a holder of ${name} answers requests, and is resumed at once after its suspension`, { skip }, async () => {
    for (const id of ["a", "b", "c", "d"]) {
      const prelude = async (task) => {
        const { promise, resolve } = Promise.withResolvers<void>();
        const holding = task.step("hold", () => promise);
        for (let turn = 0; turn < 5; turn++) await (await task.receiveRequest("say")).reply(turn);
        await task.receive("say");
        resolve();
        await holding;
      };
      const f = await waitingWorkflow({ workers: [Holder], Sender: Other, prelude, submit: { id } });
      f.start(Other);
      await f.world.advance(1_000);
      for (let turn = 0; turn < 5; turn++) {
        assert.equal(await f.run(f.task.request("say", 1)), turn);
        await f.world.advance(30);
      }
      const taken = assert.rejects(f.task.request("say", 1), { code: "REQUEST_UNANSWERED" });
      while (f.stored("d/").length === 0) await f.world.advance(5);
      await f.send(1, 50);
      assert.deepEqual(f.ran, ["a", "b1"]);
      await f.run(taken);
      await f.send(2);
      await f.assertDone();
    }
  });
}
