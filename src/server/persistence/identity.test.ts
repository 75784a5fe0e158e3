import assert from "node:assert/strict";
import { test } from "node:test";
import type { Disk } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { checksum } from "./checksum.ts";
import { decodeIdentity, encodeIdentity, identityName, readIdentityFile } from "./identity.ts";
import { entry, Machine, testIdentity, writeOf } from "./testing/machine.ts";

/** Returns a disk on which every operation fails with the given error code. */
function failingDisk(code: string): Disk {
  const refuse = () => Promise.reject(Object.assign(new Error(code), { code }));
  return new Proxy({}, { get: () => refuse }) as Disk;
}

test("the identity is encoded as one line of JSON, and modifications are detected", () => {
  const identity = { clusterId: 2n ** 64n - 1n, memberId: 1n, engine: "raft" };
  const bytes = encodeIdentity(identity);
  assert.match(
    bytes.toString(),
    /^\{"format":1,"clusterId":"f{16}","memberId":"0{15}1","engine":"raft","checksum":"[0-9a-f]{8}"\}\n$/,
  );
  assert.deepEqual(decodeIdentity(bytes), identity);
  const changes = [bytes.toString().replace("raft", "zab"), "", "{}", "null", "[]", bytes.toString().slice(0, -1)];
  for (const text of changes) assert.equal(decodeIdentity(Buffer.from(text)), null, text);
});

test("the error for an unusable data directory names the directory, not a file in it", async () => {
  assert.equal(await readIdentityFile(failingDisk("ENOENT"), "/data"), "missing");
  const cases = { ENOTDIR: "it is a file, or one of its parents is", EACCES: "this user has no read permission" };
  for (const [code, detail] of Object.entries(cases)) {
    const message = `cannot use /data as data directory: ${detail}`;
    await assert.rejects(readIdentityFile(failingDisk(code), "/data"), { code: "DATA_DIR", message });
  }
  await assert.rejects(readIdentityFile(failingDisk("EIO"), "/data"), { message: "EIO" });
});

test("another format version is reported as such, not as damage", async () => {
  const machine = new Machine(1);
  const { disk } = machine.boot();
  const body = { format: 2, cluster: "c1", shards: 3 };
  const sum = checksum(Buffer.from(JSON.stringify(body)), 0)
    .toString(16)
    .padStart(8, "0");
  machine.disk.place(identityName, Buffer.from(`${JSON.stringify({ ...body, checksum: sum })}\n`));
  await assert.rejects(readIdentityFile(disk, "."), {
    code: "DATA_DIR",
    message: /has the format 2, .* reads format 1/,
  });
  machine.disk.place(identityName, Buffer.from(`${JSON.stringify({ ...body, checksum: "0" })}\n`));
  assert.equal(await readIdentityFile(disk, "."), "damaged");
});

test("a directory that belongs to another member, is in use or holds unrelated files is refused", async () => {
  const machine = new Machine(16);
  const first = await machine.open();
  await first.storage.close();
  const others = [
    { ...testIdentity, clusterId: 0xc2n },
    { ...testIdentity, memberId: 0xa2n },
    { ...testIdentity, engine: "zab" },
  ];
  for (const identity of others) {
    await assert.rejects(machine.open({ identity }), (error: QuorateError) => {
      assert.equal(error.code, "DATA_DIR");
      assert.match(
        error.message,
        /^data belongs to member a1 of cluster c1, engine raft; this is member a\d of cluster c\d/,
      );
      return true;
    });
  }
  const own = await machine.open({ identity: null });
  assert.deepEqual(own.storage.identity, testIdentity);
  await assert.rejects(machine.open(), { code: "DATA_DIR", message: /in use/ });
  await own.storage.close();

  const foreign = new Machine(17);
  foreign.disk.place("data/photos/cat.jpg", Buffer.from("miaow"));
  await assert.rejects(foreign.open(), {
    code: "DATA_DIR",
    message: /not empty and not a Quorate.*photos.*empty directory/,
  });
  assert.deepEqual(foreign.disk.files, ["data/photos/cat.jpg"]);
  const empty = new Machine(18);
  await assert.rejects(empty.open({ identity: null }), { code: "DATA_DIR", message: /contains no member data/ });
});

test("a lost identity file is restored from its second copy; if both are lost, the directory is refused", async () => {
  const machine = new Machine(19);
  const first = await machine.open();
  first.storage.group(0).write(writeOf(1, { entries: [entry(1, 1), entry(2, 1), entry(3, 1)] }));
  await machine.settle();
  machine.crash();
  machine.disk.lose("data/identity");
  const { storage } = await machine.open({ identity: null });
  assert.deepEqual(storage.identity, testIdentity);
  assert.equal(storage.group(0).recovered.entries.length, 3);
  await storage.close();
  assert.ok(machine.disk.files.includes("data/identity"));
  machine.disk.lose("data/identity");
  machine.disk.lose("data/tail");
  await assert.rejects(machine.open(), { code: "DATA_DIR" });
});
