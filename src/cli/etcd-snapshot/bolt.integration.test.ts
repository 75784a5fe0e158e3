import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { MetaField, metaChecksum, PageField, PageKind } from "./bolt-format.ts";
import { readBoltLayout } from "./bolt-reader.ts";
import { entry, fileOf, readerOf } from "./testing/files.ts";

const PAGE = 512;
const entriesOf = (sizes) =>
  sizes.map((size, i) => entry(String(i).padStart(60, "0"), Buffer.alloc(size, 200 + (i % 50))));
const readAll = (file) =>
  Array.from(readerOf(file).buckets(), ([name, all]) => [name, Array.from(all, ({ key, value }) => ({ key, value }))]);

function nodesOf(file, kind) {
  const nodes = [];
  for (let at = 0; at + PAGE <= file.length; at += PAGE * (1 + file.readUInt32LE(at + PageField.overflow)))
    if (file.readUInt16LE(at + PageField.kind) === kind) nodes.push(file.subarray(at));
  return nodes;
}

function setMeta(file, field, value, pages = [0, 1]) {
  for (const meta of pages.map((page) => file.subarray(page * PAGE))) {
    meta.writeUInt32LE(value, field);
    meta.writeBigUInt64LE(metaChecksum(meta), MetaField.checksum);
  }
}

test("entries of any size are read back, and no branch has a single child", async () => {
  const sizes = fc.array(fc.oneof(fc.nat(20), fc.nat(2_000)), { maxLength: 250, size: "max" });
  await fc.assert(
    fc.property(sizes.map(entriesOf), (entries) => {
      const file = fileOf({ b: () => entries, a: () => [] }, PAGE);
      assert.deepEqual(readAll(file), [
        ["a", []],
        ["b", entries],
      ]);
      for (const branch of nodesOf(file, PageKind.branch)) assert.ok(branch.readUInt16LE(PageField.count) > 1);
    }),
  );
});

test("the meta page of the later transaction is used", () => {
  const file = fileOf({ a: () => [] }, PAGE);
  setMeta(file, MetaField.root, 99, [0]);
  assert.deepEqual(readAll(file), [["a", []]]);
  setMeta(file, MetaField.transaction, 2, [0]);
  assert.throws(() => readAll(file), /page 99 is not one of its data pages/);
});

test("each kind of structural damage is named", () => {
  const cases = [
    [({ file }) => file[PAGE + MetaField.root]++, /meta page at byte 512 has a wrong checksum/],
    [({ file }) => file.subarray(16, 20).reverse(), /big-endian/],
    [({ file }) => setMeta(file, MetaField.version, 3), /bbolt format 3/],
    [({ file }) => setMeta(file, MetaField.pageBytes, 0), /page size is 0/],
    [({ file }) => setMeta(file, MetaField.pages, 2 ** 31), /truncated/],
    [({ branch }) => branch.copy(branch, 24, 0, 8), /is used twice/],
    [({ branch }) => branch.copy(branch, 40, 24, 32), /is used twice/],
    [({ branch }) => branch.writeUInt32LE(2, 24), /page 2 has kind 16/],
    [({ branch }) => branch.writeUInt16LE(0, PageField.count), /0 elements/],
    [({ leaf }) => leaf.fill(0, 0, PAGE), /page 3 has the ID 0/],
    [({ leaf }) => leaf.writeUInt32LE(2 ** 32 - 1, PageField.overflow), /past the last page/],
    [({ leaf }) => leaf.writeUInt16LE(65_535, PageField.count), /too short/],
    [({ leaf }) => leaf[PageField.count]--, /wrong offset/],
    [({ leaf }) => leaf.writeUInt32LE(1, 16), /contains another bucket/],
    [({ leaf }) => leaf.writeUInt32LE(0, 24), /a key of 0 bytes/],
    [({ leaf }) => leaf.writeUInt32LE(2 ** 32 - 1, 28), /too short/],
    [({ leaf }) => leaf.write("9", leaf.indexOf("0000")), /not in order/],
  ];
  for (const [damage, message] of cases) {
    const file = fileOf({ a: () => entriesOf(Array(40).fill(10)) }, PAGE);
    damage({ file, leaf: nodesOf(file, PageKind.leaf)[0], branch: nodesOf(file, PageKind.branch)[0] });
    assert.throws(() => readAll(file), message);
  }
});

test("a database over 64 GiB is refused from its meta pages", () => {
  const file = fileOf({}, PAGE);
  setMeta(file, MetaField.pages, 2 ** 27 + 1);
  const read = (at, length) => file.subarray(at, at + length);
  assert.throws(() => readBoltLayout({ size: 2 ** 40, read }), /limit is 64 GiB; compact and defragment/);
});
