import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixRange } from "../../../client/kv/requests.ts";
import { Interests, interestOf } from "./interests.ts";

function client() {
  const state = { now: 0, written: 0, rows: new Map<string, readonly string[]>() };
  const interests = new Interests({ now: () => state.now });
  const register = (): void => {
    const update = interests.takeUpdate();
    interests.confirm(update);
    for (const [prefix, rows] of update) {
      state.written += rows.length;
      state.rows.set(
        prefix,
        rows.map(({ start, needle }) => `${start}${needle}`),
      );
    }
  };
  const watch = (key: string, rangeEnd = "", needle = "") => {
    const interest = interestOf({ key, rangeEnd }, needle);
    interests.add(interest);
    register();
    assert.ok(interests.isRegistered(interest));
    return () => interests.remove(interest);
  };
  const notify = (prefix: string): void => {
    interests.onNotified(prefix);
    register();
  };
  return { state, watch, notify };
}

test("a series of requests rewrites no row, and a minute after it the interests are narrow again", () => {
  const { state, watch, notify } = client();
  watch("task/a//t/", prefixRange("task/a//t/").rangeEnd, "#own");
  watch("task/a//t/stream");
  const request = (n: number): void => {
    const end = watch(`task/a//t/${n}`);
    notify("task/a//t");
    end();
    notify("task/a//t");
    state.now += 59_000;
  };
  for (let n = 0; n < 4; n++) request(n);
  const { written } = state;
  for (let n = 4; n < 1_000; n++) request(n);
  assert.deepEqual([state.written, state.rows.get("task/a//t")], [written, ["task/a//t/"]]);
  state.now += 1_000;
  notify("task/a//t");
  assert.deepEqual(state.rows.get("task/a//t"), ["task/a//t/#own", "task/a//t/stream"]);
});

test("a few watches of tasks stay narrow, and so do any number of a worker's", () => {
  const { state, watch, notify } = client();
  for (let n = 0; n < 100; n++) watch(`task/a//w/${n}`)();
  watch("task/a//w/01");
  notify("task/a//w");
  for (const id of ["x", "y"]) watch(`task/a//steps/${id}/o`);
  assert.deepEqual([...state.rows.values()], [["task/a//w/01"], ["task/a//steps/x/o", "task/a//steps/y/o"]]);
});

test("a wide interest in steps leaves the other keys of its prefix registered", () => {
  const { state, watch } = client();
  watch("task/a//settings");
  for (let n = 0; n < 5; n++) watch(`task/a//steps/${n}/o`);
  assert.deepEqual(state.rows.get("task/a//s"), ["task/a//steps/", "task/a//settings"]);
});
