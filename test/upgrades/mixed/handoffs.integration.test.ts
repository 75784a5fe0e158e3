/** Processes of 0.11 hand messages to each other, and claim the tasks that they resume. Current ones do neither. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/client/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { waitingWorkflow } from "../../workflows/resumption-fixture.ts";
import { storedUnder } from "../../workflows/store-faults.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);
const Old = skip ? undefined : (await importLatest("./core")).Quorate;

const KINDS = {
  queue: {
    send: (q, value) => q.queue("mail").send(`${value}`),
    work: (q, run) => q.queue("mail").process(({ value, attempt, fence }) => run(Number(value), attempt, fence)),
  },
  task: {
    send: (q, value) => q.tasks.type("mail").submit(value),
    work: (q, run) => q.tasks.type("mail").work((value, { attempt, fence }) => run(value, attempt, fence)),
  },
};

function flowOf(kind: keyof typeof KINDS) {
  const world = new MemoryWorld(2);
  const runs = [];
  let [sent, offers] = [0, 0];
  const stored = (path: string) => storedUnder(world, `${kind}/mail//${path}`);
  const connect = (Client) => {
    const client = world.client();
    return { ...client, q: new Client(client.store, { sessionTtlMs: 4_000 }) };
  };
  const work = (Client) => {
    const client = connect(Client);
    KINDS[kind].work(client.q, (value, attempt, fence) => {
      const isHandoff = stored("m/").some(({ createRevision }) => createRevision === Number(fence));
      runs.push({ value, attempt, isHandoff, isOld: Client === Old });
    });
    return client;
  };
  /** The senders take turns, at 100 messages a second in all. */
  const send = async (count: number, ...senders) => {
    for (let n = 0; n < count; n++) {
      await world.runUntil(KINDS[kind].send(senders[n % senders.length].q, sent++));
      await world.advance(10);
      offers += stored("f/o/").length;
    }
  };
  const assertRanOnce = async (withinMs: number) => {
    await world.advance(withinMs);
    assert.ok(offers > 0, "no worker has made an offer");
    assert.deepEqual(
      runs.map(({ value, attempt }) => [value, attempt]).sort(([a], [b]) => a - b),
      Array.from({ length: sent }, (_, value) => [value, 1]),
    );
    await world.advance(1_000);
    assert.deepEqual(["f/", "m/", "c/", "a/"].flatMap(stored), []);
  };
  return { world, runs, stored, connect, work, send, assertRanOnce };
}

for (const kind of ["queue", "task"] as const) {
  test(`${kind}: a current sender ignores the offers of 0.11, and every message runs once`, { skip }, async () => {
    const { world, runs, connect, work, send, assertRanOnce } = flowOf(kind);
    for (const Client of [Old, Quorate]) work(Client);
    await world.advance(1_000);
    await send(80, connect(Quorate));
    await assertRanOnce(10);
    assert.ok(runs.some(({ isOld }) => isOld) && runs.some(({ isOld }) => !isOld));
    assert.ok(runs.every(({ isHandoff }) => !isHandoff));
  });

  test(`${kind}: a sender of 0.11 hands messages only to workers of 0.11, beside current ones`, { skip }, async () => {
    const { world, runs, connect, work, send, assertRanOnce } = flowOf(kind);
    for (const Client of [Old, Quorate]) work(Client);
    await world.advance(1_000);
    await send(160, connect(Old), connect(Quorate));
    await assertRanOnce(10);
    assert.ok(runs.some(({ isHandoff }) => isHandoff) && runs.some(({ isOld }) => !isOld));
    assert.ok(runs.every(({ isHandoff, isOld }) => isOld || !isHandoff));
  });

  test(`${kind}: a current worker runs a message that was handed to a crashed worker of 0.11`, { skip }, async () => {
    const { runs, stored, connect, work, send, assertRanOnce } = flowOf(kind);
    const [worker, sender] = [work(Old), connect(Old)];
    await send(40, sender);
    worker.process.kill();
    await send(1, sender);
    assert.deepEqual([runs.length, stored("f/m/").length, stored("c/").length], [40, 1, 1]);
    work(Quorate);
    await assertRanOnce(10_000);
    assert.equal(runs.at(-1).isOld, false);
  });
}

for (const [name, First, Second] of [
  ["0.11 to a current worker", Old, Quorate],
  ["a current worker to 0.11", Quorate, Old],
]) {
  for (const Sender of [Old, Quorate]) {
    const from = Sender === Quorate ? "a current sender" : "0.11";
    test(`a workflow that waits for messages from ${from} moves from ${name}`, { skip }, async () => {
      const f = await waitingWorkflow({ workers: [First], Sender });
      assert.equal("loaded" in JSON.parse(f.stored("t/")[0].value), First === Old);
      await f.run(f.clients[0].worker.drain());
      await f.send(1);
      assert.equal(f.stored("g/w/")[0].value.startsWith("at "), First === Old && Sender === Old);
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
