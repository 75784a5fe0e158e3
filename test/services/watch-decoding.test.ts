/** A watch of services decodes only what has changed, and its views do not show that. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import type { Instance } from "../../src/client/discovery/registry/instance.ts";
import { Services } from "../../src/client/discovery/registry/services.ts";
import { SharedSession } from "../../src/client/session/shared-session.ts";

for (const method of ["watch", "watchAll"]) {
  test(`${method}() decodes one record for a change, and a change to a view does not reach the next`, async (t) => {
    const world = new MemoryWorld();
    const services = new Services(new SharedSession(world.client().store, {}));
    const register = (id: string) =>
      world.runUntil(
        services.register({ service: "shop", id, address: "10.0.0.1", port: 80, tags: ["v1"], metadata: { a: "b" } }),
      );
    const changing = await register("changing");
    for (let n = 0; n < 20; n++) await register(`i${n}`);
    const views = method === "watch" ? services.watch("shop", { states: "all" }) : services.watchAll();
    const parse = t.mock.method(JSON, "parse");

    /** Checks the next view against a plain read, and then changes it. Returns the number of records decoded for it. */
    const checkNextView = async (): Promise<number> => {
      parse.mock.resetCalls();
      const { value } = await world.runUntil<Awaited<ReturnType<typeof views.next>>>(views.next());
      const decoded = parse.mock.calls.filter(({ arguments: [text] }) => text.includes('"address"')).length;
      assert.ok(value);
      const instances: readonly Instance[] =
        "instances" in value ? value.instances : (value.services.get("shop") ?? []);
      assert.deepEqual(instances, await world.runUntil(services.instances("shop", { states: "all" })));
      for (const instance of instances) {
        (instance.tags as string[]).push("changed");
        Object.assign(instance.metadata, { a: "changed" });
        Object.assign(instance, { port: 1 });
      }
      return decoded;
    };
    assert.equal(await checkNextView(), 21);
    const changes: readonly (readonly [() => Promise<unknown>, number])[] = [
      [() => changing.update({ weight: 2 }), 1],
      [() => services.maintenance("shop", "i3", "disk"), 0],
      [() => services.drain("shop", "i4"), 0],
      [() => services.resume("shop", "i3"), 0],
      [() => changing.release(), 0],
    ];
    for (const [change, decoded] of changes) {
      await world.runUntil(change());
      assert.equal(await checkNextView(), decoded);
    }
    await register("changing");
    assert.equal(await checkNextView(), 1);
  });
}
