import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { registerHooks } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

async function load(query = "") {
  const entries = ["index", "core"].map((name) => import(import.meta.resolve(`../../../src/${name}.ts`) + query));
  return Object.assign({}, ...(await Promise.all(entries)));
}

const library = await load();

// A query makes Node load a module again, so passing it on to all imports loads a second copy of the library.
registerHooks({
  resolve: (specifier, context, next) =>
    next(
      specifier.startsWith(".") && context.parentURL?.endsWith(".ts?copy") ? `${specifier}?copy` : specifier,
      context,
    ),
});
const copy = await load("?copy");

test("every exported error class matches its instances from another copy, and no others", () => {
  const names = Object.keys(library).filter((name) => library[name]?.prototype instanceof Error);
  assert.ok(names.includes("QuorateError") && names.includes("CallFailure"));
  for (const name of names) {
    assert.notEqual(copy[name], library[name]);
    const error = Object.create(library[name].prototype);
    for (const other of names) {
      const expected = Object.prototype.isPrototypeOf.call(library[other].prototype, error);
      assert.equal(error instanceof copy[other], expected, `${name} instanceof ${other}`);
    }
    for (const value of [null, undefined, "text", Object.create(null), new Error(name), library[name].prototype]) {
      assert.equal(value instanceof copy[name], false);
    }
  }
});

test("an application's subclass matches only its own instances", () => {
  class Custom extends library.QuorateError {}
  const custom = new Custom("CONFIG", 3, "text");
  assert.equal(custom instanceof Custom, true);
  assert.equal(custom instanceof copy.QuorateError, true);
  assert.equal(new library.QuorateError("CONFIG", 3, "text") instanceof Custom, false);
});

test("a client accepts the store and the keys of another copy", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-copies-"));
  await using q = await library.start({ dataDir });
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  const other = new copy.Quorate(q.store);
  await other.transactions.run((tx) => tx.on(q.kv).put("a", "1"));
  assert.equal((await q.kv.get("a"))?.value, "1");
  await other.files("docs").put("name", "text");
  assert.equal((await q.files("docs").stat("name"))?.size, 4);
  await other.close();
});
