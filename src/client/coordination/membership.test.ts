import assert from "node:assert/strict";
import { test } from "node:test";
import { Group } from "./membership.ts";
import { Participants } from "./testing/participants.ts";

test("a watcher sees members join, update their value, leave and die", async () => {
  const world = new Participants();
  const [one, two, watcher] = [world.join(), world.join(), world.join()];
  const seen: string[] = [];
  const controller = new AbortController();
  const watch = (async () => {
    for await (const members of new Group(watcher.source, "g").watch({ signal: controller.signal })) {
      seen.push([...members.values()].map(({ name, value }) => `${name}=${value}`).join(" "));
    }
  })();
  await world.advance(10);
  const a = await world.runUntil(new Group(one.source, "g").join("a", "1"));
  await world.runUntil(new Group(two.source, "g").join("b", "1"));
  await world.runUntil(a.update("2"));
  two.process.kill();
  await world.advance(8_000);
  await world.runUntil(a.leave());
  await world.advance(10);
  controller.abort();
  await world.runUntil(watch);
  assert.deepEqual(seen, ["", "a=1", "a=1 b=1", "a=2 b=1", "a=2", ""]);
  await assert.rejects(a.update("3"), { code: "RELEASED" });
});

test("joining with a name that is in use fails with TAKEN until that member leaves", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const group = new Group(one.source, "g");
  const a = await world.runUntil(group.join("a"));
  await assert.rejects(world.runUntil(new Group(two.source, "g").join("a")), { code: "TAKEN" });
  assert.deepEqual([...(await world.runUntil(group.members())).keys()], ["a"]);
  await world.runUntil(a.leave());
  const again = await world.runUntil(new Group(two.source, "g").join("a"));
  assert.ok(again.fence > a.fence);
  await assert.rejects(group.join(""), { code: "INVALID_ARGUMENT" });
});

test("a join whose response is lost creates one key and does not conflict with itself", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 300 }] as const) {
    const world = new Participants();
    const { source, store } = world.join();
    await world.runUntil(source.current());
    store.faults.nextWrites(outcome);
    const member = await world.runUntil(new Group(source, "g").join("a"));
    await world.advance(1_000);
    assert.ok(member.held);
    assert.deepEqual(world.keys("group/"), [member.key]);
  }
});

test("a join whose response is lost fails with TAKEN if the name is in use, even with the same value", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 300 }] as const) {
    const world = new Participants();
    const [one, two] = [world.join(), world.join()];
    await world.runUntil(two.source.current());
    const member = await world.runUntil(new Group(one.source, "g").join("a", "same"));
    for (const { source, store } of [two, one]) {
      store.faults.nextWrites(outcome);
      await assert.rejects(world.runUntil(new Group(source, "g").join("a", "same")), { code: "TAKEN" });
    }
    await world.advance(1_000);
    assert.ok(member.held);
    assert.deepEqual(world.keys("group/"), [member.key]);
  }
});

test("a join whose session is lost before the response waits for its own key, but not for another member's", async () => {
  for (const hasRival of [false, true]) {
    const world = new Participants();
    const [one, two] = [world.join(), world.join()];
    const first = await world.runUntil(one.source.current());
    await world.runUntil(two.source.current());
    one.store.faults.latencyMs = () => 50;
    const joining = new Group(one.source, "g").join("a", "one").then(
      ({ held }) => held,
      ({ code }) => code,
    );
    await world.advance(75);
    assert.equal(world.keys("group/").length, 1);
    first.gone();
    const group = new Group(two.source, "g");
    if (hasRival) {
      await world.runUntil(two.store.revokeLease(first.id));
      await world.runUntil(group.join("a", "two"));
    }
    assert.equal(await world.runUntil(joining), hasRival ? "TAKEN" : true);
    await world.advance(30_000);
    assert.equal((await world.runUntil(group.members())).get("a")?.value, hasRival ? "two" : "one");
  }
});
