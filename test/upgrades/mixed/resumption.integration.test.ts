/** A suspended workflow moves between the latest release and current workers, while either sends it messages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { waitingWorkflow } from "../../workflows/resumption-fixture.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);
const Old = skip ? undefined : (await importLatest("./core")).Quorate;

for (const [name, First, Second] of [
  ["the release to a current worker", Old, Quorate],
  ["a current worker to the release", Quorate, Old],
]) {
  for (const Sender of [Old, Quorate]) {
    const from = Sender === Quorate ? "a current sender" : "the release";
    test(`a workflow that waits for messages from ${from} moves from ${name}`, { skip }, async () => {
      const f = await waitingWorkflow({ workers: [First], Sender });
      await f.run(f.clients[0].worker.drain());
      await f.send(1);
      f.start(Second);
      await f.world.advance(500);
      assert.deepEqual(f.ran, ["a", "b1"]);
      f.start(First);
      await f.world.advance(500);
      await f.send(2);
      await f.assertDone();
      assert.deepEqual(
        [f.ran, f.attempts()],
        [
          ["a", "b1"],
          [1, 1, 1],
        ],
      );
    });
  }
}
