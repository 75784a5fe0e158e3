/** Which values of the application's `AsyncLocalStorage` a handler sees. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { saga } from "../../src/core.ts";
import { addClient } from "./program.ts";
import { KINDS } from "./work-kinds.ts";

const request = new AsyncLocalStorage<string>();
const user = () => request.getStore() ?? "nobody";

for (const [name, create] of Object.entries(KINDS)) {
  for (const method of ["work", "workBatch"] as const) {
    test(`${name}, ${method}: a handler has the context of neither its starter, its sender nor an earlier handler`, async () => {
      const world = new MemoryWorld();
      const seen: string[] = [];
      const kind = request.run("starter", () => {
        const created = create(addClient(world).q, { attempts: 1 });
        const handler = () => {
          seen.push(user());
          request.enterWith("earlier handler");
        };
        created[method](handler, method === "work" ? {} : { size: 1 });
        return created;
      });
      await world.advance(2_000);
      await world.runUntil(request.run("sender", () => kind.send(["a", "b", "c"])));
      await world.advance(5_000);
      assert.deepEqual(seen, ["nobody", "nobody", "nobody"]);
    });
  }
}

test("an eager start, its steps and the worker's listeners have no context of a request", async () => {
  const world = new MemoryWorld();
  const seen: string[] = [];
  const type = addClient(world).q.tasks.type("job", { attempts: 1 });
  const handler = async (_, task) => {
    seen.push(user(), await task.step("a", user));
    throw new Error("broken");
  };
  request.run("starter", () => type.work(handler, { eagerStart: true }).on("failed", () => seen.push(user())));
  await world.advance(2_000);
  await assert.rejects(world.runUntil(request.run("sender", () => type.run(null))), { code: "TASK_FAILED" });
  assert.deepEqual(seen, ["nobody", "nobody", "nobody"]);
});

test("a partition's handler has no context of the caller of own()", async () => {
  const world = new MemoryWorld();
  const seen: string[] = [];
  const partitions = addClient(world).q.partitions("rooms", { count: 2 });
  void request.run("starter", () => partitions.own(() => void seen.push(user())));
  await world.advance(10_000);
  assert.deepEqual(seen, ["nobody", "nobody"]);
});

test("a saga that waited for capacity does not take the context of the one before it", async () => {
  const world = new MemoryWorld();
  const { q, sleep } = addClient(world);
  const plan = saga().step("a", { run: () => sleep(1_000).then(user) });
  const orders = request.run("definer", () => q.sagas.define("order", plan, { concurrency: 1 }));
  const first = await world.runUntil(request.run("first", () => orders.start(null)));
  const second = await world.runUntil(request.run("second", () => orders.start(null)));
  assert.deepEqual(await world.runUntil(Promise.all([first.result(), second.result()])), [
    { a: "first" },
    { a: "nobody" },
  ]);
});

test("a cleanup has the context of its onCancel() call in each attempt, but not the locks around that call", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const seen: string[] = [];
  const cleanUp = ({ attempt }) =>
    q.lock("files").run(() => {
      seen.push(user());
      if (attempt === 1) throw new Error("try again");
    });
  const type = q.tasks.type("upload");
  type.work(async (_, task) => {
    for (const tenant of ["acme", "globex"]) {
      const register = () => task.onCancel(tenant, cleanUp, { attempts: 2, retry: { baseMs: 10 } });
      await request.run(tenant, () => q.lock("files").run(register));
    }
    await task.receive("approval");
  });
  const handle = await world.runUntil(type.submit(null));
  await world.advance(5_000);
  await world.runUntil(handle.cancel());
  await assert.rejects(world.runUntil(handle.result()), { code: "TASK_CANCELLED" });
  assert.deepEqual(seen, ["globex", "globex", "acme", "acme"]);
});

for (const flag of ["--async-context-frame", "--no-async-context-frame"]) {
  test(`the context is empty although a request has loaded the library, with ${flag}`, async () => {
    const module = new URL("../../src/client/context/async-context.ts", import.meta.url);
    const program = `
      const request = new (require("node:async_hooks").AsyncLocalStorage)();
      request.run("loader", async () => {
        const { withoutContext } = require(require("node:url").fileURLToPath(${JSON.stringify(module)}));
        const look = () => request.getStore() ?? "nobody";
        withoutContext(() => request.enterWith("earlier handler"));
        console.log(withoutContext(look), await withoutContext(() => Promise.resolve().then(look)), look());
      });`;
    const { stdout } = await promisify(execFile)(process.execPath, [flag, "-e", program]);
    assert.equal(stdout, "nobody nobody loader\n");
  });
}
