/** A workflow that waits for two messages, with workers and a sender on a virtual clock. */
import assert from "node:assert/strict";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { storedUnder } from "./store-faults.ts";

/**
 * @param workers the class `Quorate` of each worker
 * @param prelude runs in the handler, before its first wait
 */
export async function waitingWorkflow({
  workers = [Quorate],
  Sender = Quorate,
  options = {},
  work = {},
  submit = {},
  input = null,
  prelude = async (_task) => undefined,
} = {}) {
  const world = new MemoryWorld();
  const run = <T>(promise: Promise<T>): Promise<T> => world.runUntil(promise);
  const [ran, runs, clients] = [[], [], []];
  const connect = (Client) => {
    const client = world.client();
    return { ...client, q: new Client(client.store, { sessionTtlMs: 4_000 }) };
  };
  const start = (Client = Quorate, workerOptions = work) => {
    const [client, worker] = [connect(Client), clients.length];
    const handler = async (_, task) => {
      runs.push({ worker, id: task.id, attempt: task.attempt });
      await task.step("a", () => void ran.push("a"));
      await prelude(task);
      const first = await task.receive("m");
      await task.step("b", () => void ran.push(`b${first}`));
      return [first, await task.receive("m")];
    };
    clients.push({ ...client, worker: client.q.tasks.type("w", options).work(handler, workerOptions) });
  };
  for (const Client of workers) start(Client);
  const sender = connect(Sender);
  const type = sender.q.tasks.type("w", options);
  await world.advance(2_000);
  const task = await run(type.submit(input, submit));
  await world.advance(500);
  const stored = (path: string) => storedUnder(world, `task/w//${path}`);
  const send = async (value, waitMs = 500) => {
    await run(task.send("m", value));
    await world.advance(waitMs);
  };
  const assertDone = async (result = [1, 2]) => {
    assert.deepEqual(await run(task.result()), result);
    await world.advance(2_000);
    assert.deepEqual(["steps/", "g/w/", "m/", "d/", "a/", "c/"].flatMap(stored), []);
  };
  const finish = async () => {
    await send(1);
    await send(2);
    await assertDone();
  };
  const attempts = () => runs.map(({ attempt }) => attempt);
  return {
    world,
    run,
    ran,
    runs,
    attempts,
    clients,
    start,
    sender,
    type,
    task,
    stored,
    send,
    assertDone,
    finish,
  };
}
