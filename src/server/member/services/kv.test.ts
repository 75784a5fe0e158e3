import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { ManualClock } from "../../../shared/grpc/testing/manual-clock.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import {
  CompactionRequestSchema,
  CompactionResponseSchema,
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  PutRequestSchema,
  PutResponseSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  RangeStreamResponseSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../../../shared/wire/gen/etcdserverpb/kv_pb.ts";
import { decodeRangeResponse, encodeRangeRequest } from "../../../shared/wire/kv-codec.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { Method } from "../grpc-listener.ts";
import { createMethods } from "../methods.ts";
import type { TestClient } from "../testing/client.ts";
import { FakeReplica } from "../testing/fake-replica.ts";
import { withServer } from "../testing/harness.ts";

const RANGE = "/etcdserverpb.KV/Range";
const PUT = "/etcdserverpb.KV/Put";
const DELETE = "/etcdserverpb.KV/DeleteRange";
const TXN = "/etcdserverpb.KV/Txn";
const COMPACT = "/etcdserverpb.KV/Compact";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (value: Uint8Array): string => new TextDecoder().decode(value);

function put(client: TestClient, key: string, value: string): Promise<unknown> {
  return client.call(PUT, PutRequestSchema, PutResponseSchema, { key: bytes(key), value: bytes(value) });
}

test("put, range and delete return the expected values, counts, revisions and headers", async () => {
  await withServer(async ({ client, replica }) => {
    const first = await client.call(PUT, PutRequestSchema, PutResponseSchema, { key: bytes("a"), value: bytes("1") });
    assert.deepEqual(
      [first.header?.clusterId, first.header?.memberId, first.header?.revision, first.header?.raftTerm],
      [replica.clusterId, replica.memberId, 2n, 7n],
    );
    assert.equal(first.prevKv, undefined);
    const again = await client.call(PUT, PutRequestSchema, PutResponseSchema, {
      key: bytes("a"),
      value: bytes("2"),
      prevKv: true,
    });
    assert.equal(text(again.prevKv?.value ?? bytes("")), "1");
    await put(client, "b", "3");
    const range = await client.call(RANGE, RangeRequestSchema, RangeResponseSchema, {
      key: bytes("a"),
      rangeEnd: bytes("z"),
      limit: 1n,
    });
    assert.equal(range.count, 2n);
    assert.equal(range.more, true);
    assert.equal(range.header?.revision, 4n);
    const [kv] = range.kvs;
    assert.deepEqual(
      [kv?.createRevision, kv?.modRevision, kv?.version, text(kv?.value ?? bytes(""))],
      [2n, 3n, 2n, "2"],
    );
    const old = await client.call(RANGE, RangeRequestSchema, RangeResponseSchema, { key: bytes("a"), revision: 2n });
    assert.equal(text(old.kvs[0]?.value ?? bytes("")), "1");
    const deleted = await client.call(DELETE, DeleteRangeRequestSchema, DeleteRangeResponseSchema, {
      key: bytes("\0"),
      rangeEnd: bytes("\0"),
      prevKv: true,
    });
    assert.equal(deleted.deleted, 2n);
    assert.equal(deleted.prevKvs.length, 2);
    assert.equal(deleted.header?.revision, 5n);
  });
});

test("a write's bytes reach the log as the client sent them", async () => {
  await withServer(async ({ client, replica }) => {
    const request = create(PutRequestSchema, { key: bytes("k"), value: bytes("v"), prevKv: true });
    // An unknown field from a newer protocol version must be preserved too.
    const sent = Uint8Array.from([...toBinary(PutRequestSchema, request), 0xf8, 0x01, 0x2a]);
    await client.raw(PUT, sent);
    assert.deepEqual([...(replica.proposed[0] ?? [])], [1, ...sent]);
  });
});

test("linearizable reads wait for the replica; serializable reads and transactions of only serializable reads do not", async () => {
  await withServer(async ({ client, replica }) => {
    await client.call(RANGE, RangeRequestSchema, RangeResponseSchema, { key: bytes("a") });
    assert.equal(replica.reads, 1);
    await client.call(RANGE, RangeRequestSchema, RangeResponseSchema, { key: bytes("a"), serializable: true });
    assert.equal(replica.reads, 1);
    const readOnly = (serializable: boolean) => ({
      success: [{ request: { case: "requestRange" as const, value: { key: bytes("a"), serializable } } }],
    });
    await client.call(TXN, TxnRequestSchema, TxnResponseSchema, readOnly(true));
    assert.equal(replica.reads, 1);
    await client.call(TXN, TxnRequestSchema, TxnResponseSchema, readOnly(false));
    assert.equal(replica.reads, 2);
    await client.call(TXN, TxnRequestSchema, TxnResponseSchema, {});
    assert.equal(replica.reads, 3, "a transaction with no operations is a linearizable read");
    assert.equal(replica.proposed.length, 0, "a read was written into the log");
  });
});

test("a transaction evaluates its comparison and applies all writes at one revision", async () => {
  await withServer(async ({ client }) => {
    await put(client, "a", "1");
    const response = await client.call(TXN, TxnRequestSchema, TxnResponseSchema, {
      compare: [{ key: bytes("a"), target: 3, result: 0, targetUnion: { case: "value", value: bytes("1") } }],
      success: [
        { request: { case: "requestPut", value: { key: bytes("a"), value: bytes("2") } } },
        { request: { case: "requestPut", value: { key: bytes("b"), value: bytes("2") } } },
        { request: { case: "requestRange", value: { key: bytes("a"), rangeEnd: bytes("c") } } },
      ],
    });
    assert.equal(response.succeeded, true);
    assert.equal(response.header?.revision, 3n);
    const range = response.responses[2]?.response;
    assert.ok(range?.case === "responseRange");
    assert.deepEqual(
      range.value.kvs.map(({ modRevision }) => modRevision),
      [3n, 3n],
    );
  });
});

test("KV errors have etcd's status codes and messages", async () => {
  await withServer(
    async ({ client, replica }) => {
      const failures = {
        "no key": await client.failure(RANGE, RangeRequestSchema, {}),
        "no key to put": await client.failure(PUT, PutRequestSchema, {}),
        "a future revision": await client.failure(RANGE, RangeRequestSchema, { key: bytes("a"), revision: 99n }),
        "an unknown lease": await client.failure(PUT, PutRequestSchema, { key: bytes("a"), lease: 5n }),
        "a bad sort": await client.failure(RANGE, RangeRequestSchema, { key: bytes("a"), sortOrder: 9 as never }),
        "too many operations": await client.failure(TXN, TxnRequestSchema, {
          success: ["a", "b", "c"].map((key) => ({
            request: { case: "requestRange" as const, value: { key: bytes(key) } },
          })),
        }),
        "a key twice": await client.failure(TXN, TxnRequestSchema, {
          success: ["a", "a"].map((key) => ({ request: { case: "requestPut" as const, value: { key: bytes(key) } } })),
        }),
        "a large request": await client.failure(PUT, PutRequestSchema, {
          key: bytes("a"),
          value: new Uint8Array(2_000),
        }),
        "a compaction of the future": await client.failure(COMPACT, CompactionRequestSchema, { revision: 99n }),
      };
      assert.deepEqual(failures, {
        "no key": { code: 3, details: "etcdserver: key is not provided" },
        "no key to put": { code: 3, details: "etcdserver: key is not provided" },
        "a future revision": { code: 11, details: "etcdserver: mvcc: required revision is a future revision" },
        "an unknown lease": { code: 5, details: "etcdserver: requested lease not found" },
        "a bad sort": { code: 3, details: "etcdserver: invalid sort option" },
        "too many operations": { code: 3, details: "etcdserver: too many operations in txn request" },
        "a key twice": { code: 3, details: "etcdserver: duplicate key given in txn request" },
        "a large request": { code: 3, details: "etcdserver: request is too large" },
        "a compaction of the future": { code: 11, details: "etcdserver: mvcc: required revision is a future revision" },
      });
      for (const key of ["a", "b", "c"]) await put(client, key, "x");
      const compacted = await client.call(COMPACT, CompactionRequestSchema, CompactionResponseSchema, { revision: 3n });
      assert.equal(compacted.header?.revision, 4n);
      const below = await client.failure(RANGE, RangeRequestSchema, { key: bytes("a"), revision: 2n });
      assert.deepEqual(below, { code: 11, details: "etcdserver: mvcc: required revision has been compacted" });
      replica.failWith = etcdErrors.tooManyRequests();
      assert.deepEqual(await client.failure(PUT, PutRequestSchema, { key: bytes("a") }), {
        code: 2,
        details: "etcdserver: too many requests",
      });
      replica.failWith = etcdErrors.timeout();
      assert.deepEqual(await client.failure(RANGE, RangeRequestSchema, { key: bytes("a") }), {
        code: 14,
        details: "etcdserver: request timed out",
      });
    },
    { maxTxnOps: 2, maxRequestBytes: 1_000 },
  );
});

test("rejects a malformed message and a message above the receive limit", async () => {
  await withServer(
    async ({ client }) => {
      const malformed = await client.raw(PUT, Uint8Array.of(0x0a, 0x7f, 0x00));
      assert.ok(!(malformed instanceof Uint8Array));
      assert.equal(malformed.code, 3);
      assert.match(malformed.details, /not a valid protobuf message/);
      const huge = await client.raw(PUT, new Uint8Array(600 * 1024));
      assert.ok(!(huge instanceof Uint8Array));
      assert.equal(huge.code, 8);
    },
    { maxRequestBytes: 1_000 },
  );
});

test("over the quota, puts are rejected and the alarm is raised once, while reads and deletes still succeed", async () => {
  await withServer(
    async ({ client, replica }) => {
      const value = new Uint8Array(600);
      await client.call(PUT, PutRequestSchema, PutResponseSchema, { key: bytes("a"), value });
      await client.call(PUT, PutRequestSchema, PutResponseSchema, { key: bytes("b"), value });
      const full = { code: 8, details: "etcdserver: mvcc: database space exceeded" };
      assert.deepEqual(
        await client.failure(PUT, PutRequestSchema, { key: bytes("c"), value: new Uint8Array(900) }),
        full,
      );
      assert.deepEqual(replica.keyspace.alarms.list(), [{ memberId: replica.memberId, alarm: 1 }]);
      assert.deepEqual(await client.failure(PUT, PutRequestSchema, { key: bytes("c") }), full);
      const before = replica.proposed.length;
      assert.deepEqual(
        await client.failure(PUT, PutRequestSchema, { key: bytes("c"), value: new Uint8Array(900) }),
        full,
      );
      assert.equal(replica.proposed.length, before, "the alarm was raised again");
      const range = await client.call(RANGE, RangeRequestSchema, RangeResponseSchema, { key: bytes("a") });
      assert.equal(range.count, 1n);
      await client.call(DELETE, DeleteRangeRequestSchema, DeleteRangeResponseSchema, { key: bytes("a") });
      const { memberId } = replica;
      replica.apply(encodeCommand({ type: "alarm", action: "deactivate", memberId, alarm: 1 }));
      await client.call(PUT, PutRequestSchema, PutResponseSchema, { key: bytes("c") });
    },
    { quotaBytes: 2_000 },
  );
});

test("RangeStream sends at most `limit` keys, sets `header`, `count` and `more` only in the last chunk, and rejects descending order", async () => {
  await withServer(async ({ client, replica }) => {
    const value = "v".repeat(10_000);
    for (let n = 0; n < 100; n++) {
      const key = `k${String(n).padStart(3, "0")}`;
      replica.apply(
        encodeCommand({
          type: "put",
          request: { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false },
        }),
      );
    }
    const request = toBinary(
      RangeRequestSchema,
      create(RangeRequestSchema, { key: bytes("k"), rangeEnd: bytes("l"), limit: 90n }),
    );
    const { messages, failure } = await client.stream("/etcdserverpb.KV/RangeStream", request);
    assert.equal(failure, null);
    const chunks = messages.map((message) => fromBinary(RangeStreamResponseSchema, message).rangeResponse);
    assert.ok(chunks.length > 2, `${chunks.length} chunks`);
    assert.equal(
      chunks.reduce((sum, chunk) => sum + (chunk?.kvs.length ?? 0), 0),
      90,
    );
    chunks.slice(0, -1).forEach((chunk) => {
      assert.equal(chunk?.header, undefined);
      assert.equal(chunk?.count, 0n);
      assert.equal(chunk?.more, false);
    });
    const last = chunks.at(-1);
    assert.deepEqual([last?.header?.revision, last?.count, last?.more], [101n, 100n, true]);
    const sorted = toBinary(
      RangeRequestSchema,
      create(RangeRequestSchema, { key: bytes("k"), rangeEnd: bytes("l"), sortOrder: 2 }),
    );
    const refused = await client.stream("/etcdserverpb.KV/RangeStream", sorted);
    assert.equal(refused.failure?.code, 12);
  });
});

test("concurrent large reads all succeed although their total size exceeds maxUnreadBytes", async () => {
  await withServer(
    async ({ client }) => {
      await put(client, "large", "x".repeat(1 << 20));
      const request = encodeRangeRequest(rangeRequest("large"));
      const responses = await Promise.all(Array.from({ length: 40 }, () => client.raw(RANGE, request)));
      for (const response of responses) assert.ok(response instanceof Uint8Array && response.length > 1 << 20);
    },
    { maxUnreadBytes: 2 << 20 },
  );
});

/** Calls the KV/Range handler directly, and lets the test decide when work in the fair queue runs. */
class RangeCaller {
  readonly outcomes: (string | null)[] = [];
  readonly queued: (() => void)[] = [];
  readonly replica: FakeReplica;
  readonly #clock = new ManualClock();
  readonly #range: Method;
  readonly #call = {
    path: RANGE,
    cancelled: false,
    metadata: () => null,
    onCancel: () => undefined,
    scheduleWork: (run: () => void): void => void this.queued.push(run),
  };

  constructor() {
    this.replica = new FakeReplica(this.#clock);
    const { methods } = createMethods(this.replica, { clock: this.#clock, random: nodeRandom() });
    this.#range = methods.find(({ path }) => path === RANGE) as Method;
  }

  range(key: string, rangeEnd = ""): void {
    const request = encodeRangeRequest(rangeRequest(key, { rangeEnd }));
    assert.equal(this.#range.kind, "unary");
    if (this.#range.kind !== "unary") return;
    this.#range.handle(request, this.#call, (error, bytes) => {
      if (error !== null) return this.outcomes.push(error.code);
      const { header, result } = decodeRangeResponse(bytes);
      return this.outcomes.push(`${result.kvs.map(({ value }) => value.length).join()} at ${header.revision}`);
    });
    this.#clock.runImmediates();
  }

  cancel(): void {
    this.#call.cancelled = true;
  }

  runQueued(): void {
    for (const run of this.queued.splice(0)) run();
  }
}

test("a small read bypasses the fair queue; a queued large read returns the value from before later writes", () => {
  const caller = new RangeCaller();
  const write = (key: string, length: number): void => {
    const value = "x".repeat(length);
    const request = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
    caller.replica.apply(encodeCommand({ type: "put", request }));
  };
  write("large", 100_000);
  write("small", 10);
  caller.range("large");
  caller.range("a", "z");
  caller.range("small");
  assert.deepEqual(caller.outcomes.splice(0), ["10 at 3"]);
  write("large", 100_001);
  caller.runQueued();
  assert.deepEqual(caller.outcomes, ["100000 at 3", "100001,10 at 4"]);
});

test("a queued read is not executed if its call was cancelled", () => {
  const caller = new RangeCaller();
  caller.range("a", "z");
  caller.cancel();
  caller.runQueued();
  assert.deepEqual(caller.outcomes, ["REQUEST_CANCELED"]);
});
