import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { BackupWriter, readBackup, type SavedKey } from "./format.ts";

const saved: readonly SavedKey[] = [
  { key: "a", value: "\0\xff\n", version: 3, createRevision: 2, lease: -(2n ** 63n) },
  { key: "b", value: "", version: 1, createRevision: 7, lease: 0n },
];

function written(): string[] {
  const writer = new BackupWriter();
  return [
    writer.head(7, { bootstrapId: null, authEnabled: false, users: [], roles: [] }),
    ...saved.map((one) => writer.key(one)),
    writer.end(),
  ].map((line) => line.slice(0, -1));
}

async function read(lines: readonly string[]): Promise<SavedKey[]> {
  const each = async function* (): AsyncGenerator<string> {
    yield* lines;
  };
  const found: SavedKey[] = [];
  for await (const one of readBackup(each(), "the file")) found.push(one);
  return found;
}

test("keys round-trip through a backup, including binary values", async () => {
  assert.deepEqual(await read(written()), saved);
});

test("rejects a backup that is truncated, damaged or in an unknown format", async () => {
  const lines = written();
  for (let length = 0; length < lines.length; length++) {
    await assert.rejects(read(lines.slice(0, length)), { code: "USAGE", message: /is (empty|truncated)/ });
  }
  await assert.rejects(read(lines.toSpliced(1, 1)), { message: /the file is damaged/ });
  await assert.rejects(read(lines.with(1, lines[1]?.replace("YQ", "Yg") ?? "")), { message: /the file is damaged/ });
  await assert.rejects(read([...lines, lines[1] ?? ""]), { message: /unexpected data after the checksum, at line 5/ });
  await assert.rejects(read(['{"key":"YQ==","value":""}']), { message: /is not a Quorate backup/ });
  await assert.rejects(read(lines.with(0, '{"quorate":"backup","format":3}')), {
    message: /format version 3: upgrade Quorate/,
  });
});

test("reads format 1, and ignores blank lines", async () => {
  const lines = ['{"quorate":"backup","format":1,"revision":3}', '{"key":"YQ==","value":"MQ=="}'];
  const sha256 = createHash("sha256")
    .update(`${lines.join("\n")}\n`)
    .digest("hex");
  assert.deepEqual(await read(["", ...lines, " ", JSON.stringify({ keys: 1, sha256 }), ""]), [
    { key: "a", value: "1", version: 1, createRevision: 0, lease: 0n },
  ]);
});
