/** Tests that argument validation accepts the calls whose meaning is clear; see `docs/reference/arguments.md`. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { addClient } from "../../jobs/program.ts";
import { assertInvalid, captureWarnings, untyped } from "./support.ts";

const world = new MemoryWorld();
const { q } = addClient(world);

test("the JSON codec encodes a class instance with no fields set as {}, but rejects one that may have private state", async () => {
  class Filter {
    declare tag?: string;
  }
  class Money {
    readonly #cents = 1;
    get cents(): number {
      return this.#cents;
    }
  }
  class Euro extends Money {}
  assert.equal(json().encode({ filter: new Filter() }), '{"filter":{}}');
  for (const value of [new Money(), new Euro(), new WeakMap(), new URLSearchParams("a=1")]) {
    await assertInvalid(() => json().encode({ value }), "not a JSON value");
  }
});

test("kv.if() accepts an entry from get() as the condition that the key's revision is unchanged", async () => {
  await world.runUntil(q.kv.put("k", "v"));
  const entry = await world.runUntil(q.kv.get("k"));
  assert.ok(entry);
  assert.equal((await world.runUntil(q.kv.if(entry).commit())).succeeded, true);
  await world.runUntil(q.kv.put("k", "v"));
  assert.equal((await world.runUntil(q.kv.if(entry).commit())).succeeded, false);
});

test("a numeric string option is converted to a number, without a warning", async (t) => {
  const warnings = captureWarnings(t);
  const queue = q.queue("delayed");
  for (const delayMs of ["5000", "6000"]) await world.runUntil(queue.send("v", untyped({ delayMs })));
  const consumer = queue.consumer();
  await assert.rejects(world.runUntil(consumer.receive({ timeoutMs: 4_000 })), { code: "TIMEOUT" });
  assert.equal((await world.runUntil(consumer.receive({ timeoutMs: 4_000 }))).length, 1);
  assert.deepEqual(warnings, []);
});

test("submit() can be passed to Array.map(), which calls it with extra arguments", async () => {
  const type = q.tasks.type("mapped");
  await world.runUntil(Promise.all([1, 2].map(untyped(type.submit.bind(type)))));
  assert.equal((await world.runUntil(type.length())).waiting, 2);
});

test("the JSON codec writes a Buffer as JSON.stringify does, but rejects a Set, whose contents would be lost", async (t) => {
  const warnings = captureWarnings(t);
  assert.equal(json().encode({ b: Buffer.of(1) }), '{"b":{"type":"Buffer","data":[1]}}');
  assert.equal(json().encode([1, undefined, { onDone() {} }]), "[1,null,{}]");
  assert.deepEqual(warnings, []);
  await assertInvalid(() => json().encode([Buffer.of(1), { ids: new Set([1]) }]), "a Set at [1].ids");
});
