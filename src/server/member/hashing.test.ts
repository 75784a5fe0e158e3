import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeCommand } from "../state-machine/command.ts";
import { Keyspace, type KeyspaceImage } from "../state-machine/keyspace.ts";
import type { Call } from "./grpc-listener.ts";
import { Hashing } from "./hashing.ts";

/** Counts who reads it. */
class ReadKeyspace extends Keyspace {
  readings = 0;
  underWay = 0;

  override freeze(): KeyspaceImage {
    this.readings += 1;
    this.underWay += 1;
    assert.equal(this.underWay, 1, "one at a time");
    const image = super.freeze();
    return {
      revision: image.revision,
      compactRevision: image.compactRevision,
      chunks: (bytes) => image.chunks(bytes),
      hash: (revision) => image.hash(revision),
      release: () => {
        this.underWay -= 1;
        image.release();
      },
    };
  }
}

function callOf(): Call & { cancelled: boolean } {
  return {
    path: "",
    cancelled: false,
    metadata: () => null,
    onCancel: () => undefined,
    inTurn: (run) => run(),
  };
}

function largeKeyspace(): ReadKeyspace {
  const keyspace = new ReadKeyspace();
  const value = "x".repeat(400_000);
  for (const key of ["a", "b", "c", "d", "e"]) {
    const request = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
    keyspace.apply(encodeCommand({ type: "put", request }));
  }
  return keyspace;
}

test("however many ask for a hash, all is read once at a time, and who waits for the same shares it", async () => {
  const keyspace = largeKeyspace();
  const hashing = new Hashing({ keyspace }, { soon: setImmediate });
  const asked = [0, 4, 0, 4, 0].map((revision) => hashing.of(revision, callOf()));
  const [newest, older, ...same] = await Promise.all(asked);
  assert.deepEqual([newest?.hashRevision, older?.hashRevision], [6, 4]);
  assert.deepEqual(same, [newest, older, newest]);
  assert.equal(keyspace.readings, 2);
  await assert.rejects(hashing.of(99, callOf()), /future revision/);
  assert.deepEqual(await hashing.of(0, callOf()), newest);
});

test("a hash that nobody waits for any more is not made", async () => {
  const keyspace = largeKeyspace();
  const slices: (() => void)[] = [];
  const hashing = new Hashing({ keyspace }, { soon: (run) => slices.push(run) });
  const [call, other] = [callOf(), callOf()];
  const hashes = [hashing.of(0, call), hashing.of(0, other), hashing.of(3, call)];
  const over = Promise.allSettled(hashes);
  await Promise.resolve();
  while (slices.length === 0) await Promise.resolve();
  call.cancelled = true;
  slices.shift()?.();
  while (slices.length === 0) await Promise.resolve();
  other.cancelled = true;
  slices.shift()?.();
  const ends = await over;
  assert.deepEqual(
    ends.map((end) => end.status),
    ["rejected", "rejected", "rejected"],
  );
  assert.equal(keyspace.underWay, 0);
});
