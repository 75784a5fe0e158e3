/**
 * Tests that a lossy value that a handler or step returns or reports does not make completed work fail,
 * and that a saga is compensated even if its step throws an unprintable or oversized value.
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { saga, storeBarrier, tcc } from "../../../src/core.ts";
import { decodeBody, resultOfCall } from "../../../src/transactions/http/wire.ts";
import { addClient } from "../../jobs/program.ts";
import { captureWarnings } from "./support.ts";

const fail = (): never => {
  throw new Error("failed");
};
const circular: { id: number; children: object[] } = { id: 1, children: [] };
circular.children.push({ parent: circular, id: 2 });

/** Pairs of a value and what its reader gets. */
const KEPT: readonly (readonly [given: unknown, read: unknown])[] = [
  ...[{ mean: Number.NaN }, Buffer.of(1), [1, undefined], new Set([1]), { id: 2n ** 64n, at: new Date(0) }].map(
    (value) => [value, value] as const,
  ),
  [{ reason: new Error("a"), retry: fail }, { reason: new Error("a") }],
];
const NOT_KEPT = [new Response("sent"), circular, { id: 1, other: { toJSON: fail } }];
const VALUES = [...KEPT.map(([given]) => given), ...NOT_KEPT];

/** Checks what `read` gives for the value at this index. */
async function check(at: number, read: () => unknown): Promise<void> {
  if (at < KEPT.length) assert.deepEqual(await read(), KEPT[at]?.[1]);
  else await assert.rejects(async () => await read(), { code: "RESULT_NOT_STORED" });
}

test("no result, checkpoint or progress report fails its task, and each that is not stored warns once", async (t) => {
  const warnings = captureWarnings(t);
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.define("lossy", async (at: number, task) => {
    await task.progress(VALUES[at]);
    if (task.attempt === 1) await task.checkpoint(VALUES[at]).then(fail);
    await check(at, () => task.state);
    return VALUES[at];
  });
  type.start();
  for (const at of VALUES.keys()) {
    await check(at, async () => await world.runUntil((await world.runUntil(type.submit(at))).result()));
  }
  assert.deepEqual(
    warnings,
    ["a progress value", "a checkpoint", "the result"].map(
      (name) =>
        `task "lossy": ${name} was not stored, because it is a Response, which cannot be kept; return plain data`,
    ),
  );
});

test("no result of a saga step, TCC service or barrier rolls anything back", async (t) => {
  const warnings = captureWarnings(t);
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const run = (at: number): unknown => VALUES[at];
  const sagas = q.sagas.define("lossy", saga<number>().step("a", { run, compensate: fail }));
  const trips = q.tcc.define("lossy", tcc<number>().service("a", { try: run, confirm: run, cancel: fail }));
  const barrier = storeBarrier(q.kv, "lossy");
  for (const [at, given] of VALUES.entries()) {
    for (const type of [sagas, trips]) {
      const outputs = await world.runUntil((await world.runUntil(type.start(at))).result());
      await check(at, () => outputs.a);
    }
    assert.equal((await world.runUntil(barrier.once(`${at}/run`, () => given))).did, "done");
    const duplicate = await world.runUntil(barrier.once(`${at}/run`, fail));
    await check(at, () => duplicate.result);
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

test("a number that JavaScript would change is refused in a request, and unreadable in a participant's result", () => {
  const resultOf = (text: string) =>
    Object(resultOfCall(Object(decodeBody(Buffer.from(text), "response")), "the result"));
  const unreadable = { code: "RESULT_NOT_STORED", message: /would be read as .*write it as a string/ };
  for (const id of ["9007199254740993", "1152921504606846976", "1e999"]) {
    assert.throws(() => decodeBody(Buffer.from(`{"id":${id}}`), "request"), { code: "INVALID_ARGUMENT" });
    const order = resultOf(`{"body":{"id":${id},"items":[{"id":${id}}],"total":1.9e25,"note":null}}`);
    assert.deepEqual([order.total, order.note], [1.9e25, null]);
    assert.throws(() => order.id, unreadable);
    assert.throws(() => order.items, unreadable);
    assert.throws(() => resultOf(`{"body":[${id}]}`)[0], unreadable);
    assert.throws(() => String(resultOf(`{"body":${id}}`)), unreadable);
    assert.deepEqual(resultOf(`{"body":{"a":1},"trace":${id}}`), { a: 1 });
    for (const fields of ["", ',"fields":["blob"]']) {
      const partial = resultOf(`{"body":{"id":${id},"blob":null},"notStored":{"problem":"large"${fields}}}`);
      for (const name of ["id", "blob"]) assert.throws(() => partial[name], { code: "RESULT_NOT_STORED" });
    }
  }
});
