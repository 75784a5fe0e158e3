import assert from "node:assert/strict";
import { type Entry, META_BYTES, MetaField, metaChecksum } from "../../../../src/cli/etcd-snapshot/bolt-format.ts";
import { BoltReader, bufferSource, readBoltLayout } from "../../../../src/cli/etcd-snapshot/bolt-reader.ts";
import { type Buckets, boltFile } from "../../../../src/cli/etcd-snapshot/bolt-writer.ts";
import { exportKeyspace } from "../../../../src/cli/etcd-snapshot/export-keyspace.ts";
import { importKeyspace } from "../../../../src/cli/etcd-snapshot/import-keyspace.ts";
import { BUCKET_NAMES } from "../../../../src/cli/etcd-snapshot/schema.ts";
import type { Auth } from "../../../../src/server/state-machine/auth/auth.ts";
import { AuthOperation } from "../../../../src/server/state-machine/auth/change.ts";
import { bytesOf, Driver, deleteOp, loadSnapshot, putOp } from "../../../../src/server/state-machine/testing/driver.ts";
import { concat, damage, hasCode, type Parser, type Target } from "../target.ts";

/** Smaller than any real page, so that a short input has several levels. */
const PAGE_BYTES = META_BYTES;
const FIRST_NODE = 3;
const declares = hasCode("SNAPSHOT_DAMAGED", "SNAPSHOT_VERSION", "USAGE");
const entry = (key: string, value = ""): Entry => ({ key: Buffer.from(key), value: Buffer.from(value) });

/** The input is a bit to flip, the logarithm of the file's size, and the start of both meta pages. */
const meta: Parser = {
  name: "meta pages",
  seeds: () => [concat([0, 20], ...[...boltFile({}).pieces()].slice(0, 2).map((page) => page.subarray(0, META_BYTES)))],
  parse(input) {
    if (input.length < 2 + 2 * META_BYTES) return null;
    const [first, second] = [input.subarray(2), input.subarray(2 + META_BYTES)];
    for (const page of [first, second]) page.writeBigUInt64LE(metaChecksum(page), MetaField.checksum);
    damage(first, input[0]);
    return readBoltLayout({ size: 2 ** (input.readUInt8(1) % 50), read: (at) => (at === 0 ? first : second) });
  },
  declares,
};

/** The input is the pages after the freelist. The last one is the root. */
const pages: Parser = {
  name: "pages",
  seeds() {
    const nodes = (entries: Entry[]): Buffer =>
      concat(...[...boltFile({ a: () => entries }, PAGE_BYTES).pieces()].slice(FIRST_NODE));
    // Turn the bucket into an inline one, which the writer never makes: root page 0, then a copy of its leaf's header.
    const inline = nodes([]);
    inline.writeUInt32LE(32, PAGE_BYTES + 28);
    inline.writeUInt32LE(0, PAGE_BYTES + 33);
    inline.copy(inline, PAGE_BYTES + 49, 0, 16);
    return [inline, nodes([entry("k", "v".repeat(60))]), nodes(Array.from("abcdefghij", (key) => entry(key)))];
  },
  parse(input) {
    const count = FIRST_NODE + Math.floor(input.length / PAGE_BYTES);
    const source = bufferSource(Buffer.concat([Buffer.alloc(FIRST_NODE * PAGE_BYTES), input]));
    let bytes = 0;
    for (const [, entries] of new BoltReader(source, {
      pageBytes: PAGE_BYTES,
      pages: count,
      root: count - 1,
    }).buckets())
      for (const { key, value } of entries) bytes += key.length + value.length;
    assert.ok(bytes <= input.length, "entries share their bytes");
    return true;
  },
  declares,
};

/** The input is a list of entries: bucket, key length, value length, key, value. A member must load what is accepted. */
const buckets: Parser = {
  name: "buckets",
  seeds() {
    const keys = new Driver();
    keys.grant(7n);
    keys.put("a", "1", { lease: 7n });
    keys.put("b");
    keys.txn({ success: [deleteOp({ key: "b" }), putOp({ key: "c" })] });
    keys.compact(4);
    keys.txn({ success: [putOp({ key: "b" }), deleteOp({ key: "c" })] });
    const users = new Driver().keyspace;
    const { userAdd, roleAdd, roleGrantPermission, userGrantRole, enable } = AuthOperation;
    for (const operation of [userAdd, roleAdd, roleGrantPermission, userGrantRole])
      (users.auth as Auth).apply({ operation, user: "root", role: "r", key: "a", rangeEnd: "b", access: 1 });
    for (const operation of [userGrantRole, enable])
      (users.auth as Auth).apply({ operation, user: "root", role: "root" });
    return [
      exportKeyspace(keys.keyspace, new Map()),
      exportKeyspace(users, new Map([["root", `$2a$10$${"a".repeat(53)}`]])),
      { meta: () => [entry("storageVersion", "3.6.0")], alarm: () => [entry("\b\u0001\u0010\u0002")] },
    ].map(listed);
  },
  parse(input) {
    const byBucket = BUCKET_NAMES.map(() => new Map<string, Entry>());
    for (let at = 0; at + 3 < input.length;) {
      const key = input.subarray(at + 3, at + 3 + (input.readUInt8(at + 1) || 1));
      const value = input.subarray(at + 3 + key.length, at + 3 + key.length + input.readUInt8(at + 2));
      byBucket[input.readUInt8(at) % byBucket.length]?.set(key.toString("latin1"), { key, value });
      at += 3 + key.length + value.length;
    }
    function* sorted(): ReturnType<BoltReader["buckets"]> {
      for (const [index, name] of BUCKET_NAMES.entries())
        yield [name, [...(byBucket[index]?.values() ?? [])].sort((a, b) => a.key.compare(b.key))];
    }
    const { keyspace } = importKeyspace({ buckets: sorted }, { sha256: input, maxBytes: 40_000, keepValues: true });
    try {
      assert.equal(loadSnapshot(bytesOf(keyspace.freeze(), 256)).liveBytes, keyspace.liveBytes);
    } catch (cause) {
      throw new Error("a member cannot load the imported keyspace", { cause });
    }
    return true;
  },
  declares,
};

function listed(all: Buckets): Buffer {
  return concat(
    ...BUCKET_NAMES.flatMap((name, index) =>
      Array.from(all[name]?.() ?? [], ({ key, value }) => concat([index, key.length, value.length], key, value)),
    ),
  );
}

export const target: Target = {
  sources: ["src/cli/etcd-snapshot/{bolt-reader,schema,import-auth,import-context,import-keys,import-keyspace}.ts"],
  maxInputBytes: 416,
  parsers: [meta, pages, buckets],
};
