import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeCommand } from "../state-machine/command.ts";
import { Keyspace, type KeyspaceImage } from "../state-machine/keyspace.ts";
import type { Call } from "./grpc-listener.ts";
import { Hashing } from "./hashing.ts";

/** A keyspace that counts how often it is frozen, and asserts that only one frozen view exists at a time. */
class CountingKeyspace extends Keyspace {
  freezeCount = 0;
  inFlight = 0;

  override freeze(): KeyspaceImage {
    this.freezeCount += 1;
    this.inFlight += 1;
    assert.equal(this.inFlight, 1, "only one hash may be computed at a time");
    const image = super.freeze();
    return {
      revision: image.revision,
      compactRevision: image.compactRevision,
      chunks: (bytes) => image.chunks(bytes),
      hash: (revision) => image.hash(revision),
      release: () => {
        this.inFlight -= 1;
        image.release();
      },
    };
  }
}

function fakeCall(): Call & { cancelled: boolean } {
  return {
    path: "",
    cancelled: false,
    metadata: () => null,
    onCancel: () => undefined,
    scheduleWork: (run) => run(),
  };
}

function largeKeyspace(): CountingKeyspace {
  const keyspace = new CountingKeyspace();
  const value = "x".repeat(400_000);
  for (const key of ["a", "b", "c", "d", "e"]) {
    const request = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
    keyspace.apply(encodeCommand({ type: "put", request }));
  }
  return keyspace;
}

test("hashes are computed one at a time, and concurrent requests for the same revision share the result", async () => {
  const keyspace = largeKeyspace();
  const hashing = new Hashing({ keyspace }, { soon: setImmediate });
  const requests = [0, 4, 0, 4, 0].map((revision) => hashing.hashAt(revision, fakeCall()));
  const [newest, older, ...same] = await Promise.all(requests);
  assert.deepEqual([newest?.hashRevision, older?.hashRevision], [6, 4]);
  assert.deepEqual(same, [newest, older, newest]);
  assert.equal(keyspace.freezeCount, 2);
  await assert.rejects(hashing.hashAt(99, fakeCall()), /future revision/);
  assert.deepEqual(await hashing.hashAt(0, fakeCall()), newest);
});

test("a hash is abandoned when all calls that wait for it are cancelled", async () => {
  const keyspace = largeKeyspace();
  const slices: (() => void)[] = [];
  const hashing = new Hashing({ keyspace }, { soon: (run) => slices.push(run) });
  const [call, other] = [fakeCall(), fakeCall()];
  const hashes = [hashing.hashAt(0, call), hashing.hashAt(0, other), hashing.hashAt(3, call)];
  const settled = Promise.allSettled(hashes);
  await Promise.resolve();
  while (slices.length === 0) await Promise.resolve();
  call.cancelled = true;
  slices.shift()?.();
  while (slices.length === 0) await Promise.resolve();
  other.cancelled = true;
  slices.shift()?.();
  const results = await settled;
  assert.deepEqual(
    results.map((result) => result.status),
    ["rejected", "rejected", "rejected"],
  );
  assert.equal(keyspace.inFlight, 0);
});
