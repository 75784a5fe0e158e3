import assert from "node:assert/strict";
import { test } from "node:test";
import { letterRecord, offsetOfKey, withUniqueKey } from "./letter.ts";
import { LetterIndex } from "./letter-index.ts";

function letter(value: string, { attempts = 1, replay = undefined as number | undefined } = {}) {
  const record = { offset: 5, key: null, value: Buffer.from(value), headers: [], timestamp: 1 };
  const original = { partition: 0, record, ...(replay !== undefined && { replay }) };
  return letterRecord({ original, reason: `attempt ${attempts}`, attempts });
}

function indexOf(...records): LetterIndex {
  const index = new LetterIndex();
  for (const [offset, record] of records.entries()) index.add({ ...record, offset });
  return index;
}

test("a message that is dead-lettered again, also after a replay, has one letter", () => {
  assert.equal(indexOf(letter("a")).wouldReplaceOther(letter("a", { attempts: 2 })), false);
  const index = indexOf(letter("a"), letter("a", { replay: 0 }), { ...letter("a"), value: null });
  assert.deepEqual([index.size, index.get("0:5")?.key], [1, "0:5/0"]);
});

test("messages with the same offset keep separate letters, and an ID never moves to the earlier one", () => {
  const [earlier, later] = [letter("a"), withUniqueKey(letter("b"))];
  assert.equal(indexOf(earlier).wouldReplaceOther(letter("b")), true);
  assert.equal(offsetOfKey(String(later.key)), "0:5");
  const index = indexOf(earlier, later);
  const id = index.of({ ...earlier, offset: 0 })?.id ?? "";
  assert.deepEqual([index.size, index.get("0:5")?.offset, index.get(id)?.offset], [2, 1, 0]);
  index.add({ ...later, value: null, offset: 2 });
  assert.deepEqual([index.size, index.get("0:5"), index.get(id)?.offset], [1, undefined, 0]);
  assert.equal(indexOf(earlier).get(id)?.offset, 0);
});

test("a record that is not a letter is still counted", () => {
  assert.equal(indexOf({ key: Buffer.from("x"), value: Buffer.from("y"), headers: [], timestamp: 1 }).size, 1);
});
