/**
 * Tests that a lossy value that a handler or step returns or reports does not make completed work fail,
 * and that a saga is compensated even if its step throws an unprintable or oversized value.
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { decodeBody } from "../../src/client/transactions/http/wire.ts";
import { saga, storeBarrier, tcc } from "../../src/core.ts";
import { addClient } from "../work/program.ts";
import { captureWarnings } from "./support.ts";

const fail = (): never => {
  throw new Error("failed");
};
const circular: { id: number; children: object[] } = { id: 1, children: [] };
circular.children.push({ parent: circular, id: 2 });

/** Pairs of a value and the form in which it is stored. */
const LOSSY: readonly (readonly [given: unknown, stored: unknown])[] = [
  [{ mean: Number.NaN }, { mean: null }],
  [Buffer.of(1), { type: "Buffer", data: [1] }],
  [
    [1, undefined],
    [1, null],
  ],
  [new Set([1]), {}],
  [new Response("sent"), {}],
  [{ reason: new Error("a"), retry: fail }, { reason: {} }],
  [
    { id: 2n ** 64n, at: new Date(0) },
    { id: "18446744073709551616", at: "1970-01-01T00:00:00.000Z" },
  ],
  [circular, { id: 1, children: [{ id: 2 }] }],
  [Object.defineProperty({ id: 1, other: { toJSON: fail } }, "body", { get: fail, enumerable: true }), { id: 1 }],
];

test("a task stores the lossy JSON form of its result, checkpoint and progress, with one warning each", async (t) => {
  const warnings = captureWarnings(t);
  const world = new MemoryWorld();
  const states: unknown[] = [];
  const type = addClient(world).q.tasks.define(
    "lossy",
    async (at: number, { attempt, state, progress, checkpoint }) => {
      const [given] = LOSSY[at] ?? [];
      await progress(given);
      if (attempt === 1) await checkpoint(given).then(fail);
      states[at] = state;
      return given;
    },
  );
  type.start();
  for (const [at, [, stored]] of LOSSY.entries()) {
    assert.deepEqual(await world.runUntil((await world.runUntil(type.submit(at))).result()), stored);
    assert.deepEqual(states[at], stored);
  }
  assert.deepEqual(
    warnings,
    ["a progress value", "a checkpoint", "the result"].map(
      (description) => `task "lossy": ${description} loses data as JSON (NaN at .mean): use plain data`,
    ),
  );
});

test("saga steps, TCC services and barriers store the lossy JSON form of a result, and nothing is rolled back", async (t) => {
  const warnings = captureWarnings(t);
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const run = (at: number): unknown => LOSSY[at]?.[0];
  const sagas = q.sagas.define("lossy", saga<number>().step("a", { run, compensate: fail }));
  const trips = q.tcc.define("lossy", tcc<number>().service("a", { try: run, confirm: run, cancel: fail }));
  const barrier = storeBarrier(q.kv, "lossy");
  for (const [at, [given, stored]] of LOSSY.entries()) {
    assert.deepEqual(await world.runUntil((await world.runUntil(sagas.start(at))).result()), { a: stored });
    assert.deepEqual(await world.runUntil((await world.runUntil(trips.start(at))).result()), { a: stored });
    assert.equal((await world.runUntil(barrier.once(`${at}/run`, () => given))).did, "done");
    assert.deepEqual(await world.runUntil(barrier.once(`${at}/run`, fail)), { did: "duplicate", result: stored });
  }
  assert.equal(warnings.filter((text) => text.startsWith("saga/lossy: the output of step a ")).length, 1);
});

test("a saga whose step throws an unprintable or oversized value ends with SAGA_COMPENSATED", async () => {
  const world = new MemoryWorld();
  const thrown: readonly unknown[] = [
    Object.create(null),
    Object.assign(new Error(), { message: undefined }),
    Object.assign(new Error(), { errors: { name: "required" } }),
    new Error("x".repeat(2_000_000)),
  ];
  const run = (at: number): Promise<never> => Promise.reject(thrown[at]);
  const sagas = addClient(world).q.sagas.define("throws", saga<number>().step("a", { run, retry: { attempts: 2 } }));
  for (const at of thrown.keys())
    await assert.rejects(world.runUntil((await world.runUntil(sagas.start(at))).result()), {
      code: "SAGA_COMPENSATED",
    });
});

test("decodeBody rejects a number that JavaScript would round in a request, and rounds it with a warning in a response", (t) => {
  const warnings = captureWarnings(t);
  const body = new TextEncoder().encode('{"id":9007199254740993}');
  assert.throws(() => decodeBody(body, "request"), { code: "INVALID_ARGUMENT" });
  assert.deepEqual(decodeBody(body, "response"), { id: 2 ** 53 });
  assert.match(warnings.join(), /would be read as 9007199254740992/);
});
