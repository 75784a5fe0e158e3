import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { RangeRequest, TxnRequest } from "../../../shared/wire/kv.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { Freshness } from "./freshness.ts";
import type { RemoteStore } from "./remote-store.ts";
import { errorResponse } from "./testing/scripted-member.ts";
import { header, putRequest, putResponse, rangeResponse, StoreFixture } from "./testing/store-fixture.ts";

/**
 * A store whose member can lag behind the cluster's revision. Records whether each read was linearizable ("cluster") or
 * serializable ("here").
 */
class LaggingMember {
  readonly world = new StoreFixture();
  clusterRevision = 10;
  memberRevision = 10;
  readonly reads: ("cluster" | "here")[] = [];
  readonly store: RemoteStore;

  constructor() {
    const [member] = this.world.members("a:1");
    assert.ok(member !== undefined);
    member
      .on(methods.range, ({ serializable, revision }: RangeRequest, { metadata }) => {
        this.reads.push(serializable ? "here" : "cluster");
        assert.equal(metadata["hasleader"], serializable ? undefined : "true");
        const at = serializable ? this.memberRevision : this.clusterRevision;
        if (revision > at) throw errorResponse(etcdErrors.futureRevision());
        return rangeResponse(at);
      })
      .on(methods.txn, ({ success }: TxnRequest) => {
        const serializable = success.every((op) => op.type === "range" && op.request.serializable);
        this.reads.push(serializable ? "here" : "cluster");
        return {
          header: header(serializable ? this.memberRevision : this.clusterRevision),
          result: { succeeded: true, responses: [] },
        };
      })
      .on(methods.put, () => putResponse(++this.clusterRevision));
    this.store = this.world.store([member]);
  }

  async read(options: Parameters<RemoteStore["range"]>[1] extends infer O ? O : never): Promise<number> {
    return (await this.world.runUntil(this.store.range(rangeRequest("a"), options))).header.revision;
  }
}

describe("a read", () => {
  test("is linearizable by default", async () => {
    const lagging = new LaggingMember();
    lagging.memberRevision = 3;
    assert.equal(await lagging.read({}), 10);
    assert.equal(await lagging.read({ consistency: "linearizable" }), 10);
    assert.deepEqual(lagging.reads, ["cluster", "cluster"]);
  });

  test("with serializable consistency returns the member's state even if it is stale", async () => {
    const lagging = new LaggingMember();
    await lagging.read({});
    lagging.memberRevision = 3;
    assert.equal(await lagging.read({ consistency: "serializable" }), 3);
  });

  test("with session consistency uses the member's state unless it is behind an earlier read or write", async () => {
    const lagging = new LaggingMember();
    lagging.memberRevision = 3;
    assert.equal(
      await lagging.read({ consistency: "session" }),
      3,
      "a stale read is allowed because the store has not seen any revision yet",
    );
    await lagging.world.runUntil(lagging.store.put(putRequest("a", "1")));
    assert.equal(await lagging.read({ consistency: "session" }), 11, "reads its own write");
    lagging.memberRevision = 11;
    lagging.reads.length = 0;
    assert.equal(await lagging.read({ consistency: "session" }), 11);
    assert.deepEqual(lagging.reads, ["here"]);
    lagging.memberRevision = 20;
    assert.equal(await lagging.read({ consistency: "session" }), 20);
    lagging.memberRevision = 12;
    lagging.clusterRevision = 21;
    assert.equal(await lagging.read({ consistency: "session" }), 21, "reads are monotonic");
  });

  test("with maxStalenessMs uses the member's state only if it has a revision that was current within the bound", async () => {
    const lagging = new LaggingMember();
    const bound = { consistency: { maxStalenessMs: 1_000 } };
    lagging.memberRevision = 3;
    assert.equal(
      await lagging.read(bound),
      10,
      "the read must be linearizable because no cluster revision is known yet",
    );
    assert.deepEqual(lagging.reads, ["cluster"]);
    lagging.memberRevision = 10;
    lagging.clusterRevision = 15;
    await lagging.world.advance(900);
    lagging.reads.length = 0;
    assert.equal(await lagging.read(bound), 10, "revision 10 was current less than a second ago");
    assert.deepEqual(lagging.reads, ["here"]);
    await lagging.world.advance(200);
    assert.equal(await lagging.read(bound), 15, "the last linearizable read was more than a second ago");
    lagging.memberRevision = 12;
    assert.equal(await lagging.read(bound), 15, "the member is behind the revision of the last linearizable read");
  });

  test("of a revision that the member lacks falls back to a linearizable read, unless it is serializable", async () => {
    const lagging = new LaggingMember();
    lagging.memberRevision = 3;
    const at = rangeRequest("a", { revision: 8 });
    assert.equal(
      (await lagging.world.runUntil(lagging.store.range(at, { consistency: "session" }))).header.revision,
      10,
    );
    await assert.rejects(lagging.world.runUntil(lagging.store.range(at, { consistency: "serializable" })), {
      code: "FUTURE_REVISION",
    });
  });
});

describe("a transaction", () => {
  const readOnly: TxnRequest = { compare: [], success: [{ type: "range", request: rangeRequest("a") }], failure: [] };

  test("that only reads follows the consistency option", async () => {
    const lagging = new LaggingMember();
    lagging.memberRevision = 3;
    const revisionOf = async (consistency: "linearizable" | "serializable"): Promise<number> =>
      (await lagging.world.runUntil(lagging.store.txn(readOnly, { consistency }))).header.revision;
    assert.equal(await revisionOf("serializable"), 3);
    assert.equal(await revisionOf("linearizable"), 10);
  });

  test("without operations is linearizable by default, although etcd would treat it as serializable", async () => {
    const lagging = new LaggingMember();
    lagging.memberRevision = 3;
    const compareOnly: TxnRequest = { compare: [], success: [], failure: [] };
    const { header: responseHeader, responses } = await lagging.world.runUntil(lagging.store.txn(compareOnly));
    assert.deepEqual([responseHeader.revision, responses], [10, []]);
    await lagging.world.runUntil(lagging.store.txn(compareOnly, { consistency: "serializable" }));
    assert.deepEqual(lagging.reads, ["cluster", "here"]);
  });

  test("that writes or contains a nested transaction is always linearizable", async () => {
    const lagging = new LaggingMember();
    const put = { type: "put", request: putRequest("a", "1") } as const;
    for (const request of [
      { ...readOnly, failure: [put] },
      { ...readOnly, success: [{ type: "txn", request: readOnly } as const] },
    ]) {
      await lagging.world.runUntil(lagging.store.txn(request, { consistency: "serializable" }));
    }
    assert.deepEqual(lagging.reads, ["cluster", "cluster"]);
  });
});

test("Freshness never returns a revision older than the one that was current at the given time", () => {
  const freshness = new Freshness();
  for (let i = 1; i <= 1_000; i++) freshness.observeLinearizable(i, 10 * i);
  assert.equal(freshness.revisionAt(1_001), null);
  assert.equal(freshness.revisionAt(1_000), 10_000);
  for (let time = 1; time <= 1_000; time += 7) {
    const revision = freshness.revisionAt(time);
    assert.ok(revision !== null && revision >= 10 * time, `${revision} at ${time}`);
  }
  // A sample that arrives out of order is placed by the time at which its request was sent.
  freshness.observeLinearizable(500.5, 5_007);
  assert.equal(freshness.revisionAt(500.2), 5_007);
  assert.equal(freshness.seen, 10_000);
});
