import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { type KeyRecord, makeRecord, makeTombstone } from "./record.ts";
import { Tree } from "./tree.ts";

/** A tree and its expected records, sorted by key. */
interface TreeAndModel {
  readonly tree: Tree;
  readonly model: KeyRecord[];
}

function record(key: string, revision: number, deleted = false): KeyRecord {
  return deleted
    ? makeTombstone(key, revision, 0, null)
    : makeRecord(key, revision, revision, 1, "", 0n, 0, false, null);
}

function setInModel(model: KeyRecord[], entry: KeyRecord): void {
  const index = model.findIndex(({ key }) => key >= entry.key);
  if (index < 0) model.push(entry);
  else model.splice(index, model[index]?.key === entry.key ? 1 : 0, entry);
}

function collect(walk: (visitor: (entry: KeyRecord) => boolean) => void): KeyRecord[] {
  const found: KeyRecord[] = [];
  walk((entry) => found.push(entry) > 0);
  return found;
}

function inRange(model: readonly KeyRecord[], from: string, to: string | null, liveOnly: boolean): KeyRecord[] {
  return model.filter(({ key, deleted }) => key >= from && (to === null || key < to) && !(liveOnly && deleted));
}

function assertMatchesModel({ tree, model }: TreeAndModel): void {
  tree.check();
  assert.equal(tree.size, model.length);
  assert.equal(tree.live, model.filter(({ deleted }) => !deleted).length);
  assert.deepEqual(
    collect((visit) => tree.visit("", null, false, visit)),
    model,
  );
  const cursor = tree.cursor();
  for (const entry of model) assert.equal(cursor.next(), entry);
  assert.equal(cursor.next(), null);
  assert.equal(cursor.next(), null);
}

/**
 * Keys have one or two of 24 letters, about 600 in all. Each "fill" step sets 400 further keys, so that several of them
 * produce a tree of three levels.
 */
const letter = fc.integer({ min: 0, max: 23 }).map((n) => String.fromCharCode(97 + n));
const key = fc.tuple(letter, letter).map(([a, b]) => (b === "a" ? a : a + b));
const to = fc.oneof(key, fc.constant(null));

const step = fc.oneof(
  {
    weight: 20,
    arbitrary: fc.record({ type: fc.constant("set" as const), key, deleted: fc.boolean(), getFirst: fc.boolean() }),
  },
  { weight: 8, arbitrary: fc.record({ type: fc.constant("delete" as const), key }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("deleteRange" as const), from: key, to }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("fill" as const), from: letter }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("clone" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("switch" as const), to: fc.nat(7) }) },
  { weight: 4, arbitrary: fc.record({ type: fc.constant("look" as const), from: key, to, liveOnly: fc.boolean() }) },
);

test("a tree and its clones each match their own reference model under any interleaving of changes", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 10, maxLength: 150, size: "max" }), (steps) => {
      const pairs: TreeAndModel[] = [{ tree: new Tree(), model: [] }];
      let pair = pairs[0] as TreeAndModel;
      let revision = 1;
      for (const action of steps) {
        const { tree, model } = pair;
        switch (action.type) {
          case "set": {
            const entry = record(action.key, ++revision, action.deleted);
            // Get the key before replacing it, as `Mvcc.put` does.
            if (action.getFirst)
              assert.equal(
                tree.get(action.key),
                model.find((other) => other.key === action.key),
              );
            tree.set(entry);
            setInModel(model, entry);
            break;
          }
          case "fill":
            for (let i = 0; i < 400; i++) {
              const entry = record(action.from + String((i * 77) % 400).padStart(3, "0"), ++revision, i % 7 === 0);
              tree.set(entry);
              setInModel(model, entry);
            }
            break;
          case "delete": {
            const index = model.findIndex((other) => other.key === action.key);
            assert.equal(tree.delete(action.key), index >= 0);
            if (index >= 0) model.splice(index, 1);
            break;
          }
          case "deleteRange":
            for (const entry of inRange(model, action.from, action.to, false)) {
              assert.equal(tree.delete(entry.key), true);
              model.splice(model.indexOf(entry), 1);
            }
            break;
          case "clone":
            if (pairs.length < 8) pairs.push({ tree: tree.clone(), model: [...model] });
            break;
          case "switch":
            pair = pairs[action.to % pairs.length] as TreeAndModel;
            break;
          case "look": {
            const { from, liveOnly } = action;
            const expected = inRange(model, from, action.to, liveOnly);
            assert.deepEqual(
              collect((visit) => tree.visit(from, action.to, liveOnly, visit)),
              expected,
            );
            assert.deepEqual(
              collect((visit) => tree.visitDescending(from, action.to, liveOnly, visit)),
              expected.toReversed(),
            );
            assert.equal(tree.count(from, action.to), inRange(model, from, action.to, true).length);
          }
        }
      }
      for (const entry of pairs) assertMatchesModel(entry);
    }),
    { numRuns: 150 },
  );
});

test("a bulk-loaded tree matches the model, before and after further changes", async () => {
  await fc.assert(
    fc.property(fc.nat(3000), fc.array(key, { maxLength: 40 }), (size, changes) => {
      const builder = Tree.builder();
      const model: KeyRecord[] = [];
      for (let i = 0; i < size; i++) {
        const entry = record(`k${String(i).padStart(6, "0")}`, i + 2, i % 5 === 0);
        assert.equal(builder.push(entry), true);
        assert.equal(builder.push(entry), false);
        model.push(entry);
      }
      const tree = builder.finish();
      assertMatchesModel({ tree, model });
      for (const changed of changes) {
        const entry = record(changed, 9999);
        tree.set(entry);
        setInModel(model, entry);
        const removed = model[model.length >> 1] as KeyRecord;
        tree.delete(removed.key);
        model.splice(model.length >> 1, 1);
      }
      assertMatchesModel({ tree, model });
    }),
    { numRuns: 30 },
  );
});

test("a tree filled with ascending keys stays valid while it is emptied from either end", () => {
  for (const order of ["up", "down"] as const) {
    const tree = new Tree();
    const model: KeyRecord[] = [];
    for (let i = 0; i < 5000; i++) {
      const entry = record(String(i).padStart(6, "0"), i + 2);
      tree.set(entry);
      model.push(entry);
    }
    assertMatchesModel({ tree, model });
    while (model.length > 0) {
      const removed = (order === "up" ? model.shift() : model.pop()) as KeyRecord;
      assert.equal(tree.delete(removed.key), true);
      if (model.length % 1000 === 0) assertMatchesModel({ tree, model });
    }
  }
});

test("a traversal stops when the visitor returns false, and skips tombstones on request", () => {
  const tree = new Tree();
  for (let i = 0; i < 20_000; i++) tree.set(record(String(i).padStart(6, "0"), i + 2, i < 19_990));
  const seen = collect((visit) => tree.visit("", null, true, (entry) => visit(entry) && entry.key !== "019992"));
  assert.deepEqual(
    seen.map(({ key: found }) => found),
    ["019990", "019991", "019992"],
  );
  const last = collect((visit) => tree.visitDescending("", "019995", true, (entry) => visit(entry) && false));
  assert.deepEqual(
    last.map(({ key: found }) => found),
    ["019994"],
  );
});

test("a write after a get of the same key finds its leaf even if the leaf was split, merged or cloned in between", () => {
  for (const between of ["split", "join", "clone"] as const) {
    for (let keyIndex = 0; keyIndex < 60; keyIndex++) {
      const tree = new Tree();
      const model: KeyRecord[] = [];
      const set = (name: string, revision: number): void => {
        const entry = record(name, revision);
        tree.set(entry);
        setInModel(model, entry);
      };
      for (let i = 0; i < 60; i++) set(`k${String(i).padStart(2, "0")}`, 2);
      const name = `k${String(keyIndex).padStart(2, "0")}`;
      tree.get(name);
      if (between === "split") for (let i = 0; i < 40; i++) tree.set(record(`k${String(i).padStart(2, "0")}x`, 3));
      if (between === "join") {
        for (const entry of model.filter(({ key: other }) => other !== name)) {
          tree.delete(entry.key);
          tree.get(name);
          const replacement = record(name, entry.modRevision + 1);
          tree.set(replacement);
          assert.equal(tree.get(name), replacement);
        }
        model.splice(0, model.length);
      }
      const clone = between === "clone" ? tree.clone() : null;
      const old = clone?.get(name);
      set(name, 4);
      assert.equal(tree.get(name)?.modRevision, 4);
      if (clone !== null) assert.equal(clone.get(name), old);
      tree.check();
    }
  }
});

test("a write to the key next to a deleted key succeeds even if the deletion merged its leaf", () => {
  for (const step of [1, -1]) {
    const tree = new Tree();
    const names = Array.from({ length: 300 }, (_, i) => String(i).padStart(3, "0"));
    for (const name of names) tree.set(record(name, 2));
    if (step < 0) names.reverse();
    for (const [i, name] of names.slice(1).entries()) {
      tree.delete(names[i] as string);
      const entry = record(name, i + 3);
      tree.set(entry);
      assert.equal(tree.get(name), entry);
    }
    tree.check();
  }
});

test("scans and counts skip fully deleted subtrees, such as the consumed head of a queue", () => {
  let recordReads = 0;
  const builder = Tree.builder();
  for (let i = 0; i < 20_000; i++) {
    const deleted = i < 19_990;
    const entry = { ...record(String(i).padStart(6, "0"), i + 2) };
    Object.defineProperty(entry, "deleted", {
      get() {
        recordReads++;
        return deleted;
      },
    });
    builder.push(entry);
  }
  const tree = builder.finish();
  recordReads = 0;
  assert.equal(collect((visit) => tree.visit("", null, true, visit)).length, 10);
  assert.equal(collect((visit) => tree.visitDescending("", "019992", true, visit)).length, 2);
  assert.equal(tree.count("", "019992"), 2);
  assert.ok(recordReads < 200, `read ${recordReads} records`);
});

test("the last keys can be deleted from a tree built by ascending inserts, for a range of tree sizes", () => {
  // Regression test: splitting off only the tail must not leave an inner node with one child, which has no sibling to
  // merge with.
  for (let size = 1000; size < 1200; size++) {
    const tree = new Tree();
    const name = (i: number): string => `k${String(i).padStart(6, "0")}`;
    for (let i = 0; i < size; i++) tree.set(record(name(i), i + 2));
    tree.check();
    for (let i = size - 1; i >= size - 80; i--) assert.equal(tree.delete(name(i)), true);
    tree.check();
    assert.equal(tree.size, size - 80);
  }
});
