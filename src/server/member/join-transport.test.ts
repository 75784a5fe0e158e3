import assert from "node:assert/strict";
import { test } from "node:test";
import { createTestClock } from "../../simulator/virtual/testing/test-clock.ts";
import type { Timeline } from "../../simulator/virtual/timeline.ts";
import type { Peer, Transport } from "../peers/transport.ts";
import type { ClusterDescription } from "./bootstrap.ts";
import { JoinTransport } from "./join-transport.ts";

const self = { clusterId: 99n, memberId: 3n };

function description(clusterId: bigint, ids: readonly bigint[]): ClusterDescription {
  const members = ids.map((id) => ({
    id,
    name: "",
    peerUrls: [`http://10.0.0.${id}:2380`],
    clientUrls: [],
    isLearner: false,
  }));
  return { clusterId, engine: "raft", members, removed: [] };
}

function peer(id: bigint): Peer {
  return { id, addresses: [{ host: `10.0.0.${id}`, port: 2380 }] };
}

/** Creates a `JoinTransport` over a fake transport that only records its peers. */
function setUp(): {
  timeline: Timeline;
  joinTransport: JoinTransport;
  links: () => bigint[];
  stub: { result: readonly ClusterDescription[] | Error; queryCount: number; isMember: boolean };
} {
  const { clock, timeline } = createTestClock();
  const stub = { result: [] as readonly ClusterDescription[] | Error, queryCount: 0, isMember: false };
  let peers: readonly Peer[] = [];
  const transport: Transport = {
    send: () => true,
    flush() {},
    setPeers(given) {
      peers = given;
    },
    link: () => null,
    close: async () => {},
  };
  const joinTransport = new JoinTransport({
    transport,
    identity: self,
    clock,
    logger: { debug() {}, info() {}, warn() {}, error() {} },
    queryPeers: async () => {
      stub.queryCount++;
      if (stub.result instanceof Error) throw stub.result;
      return stub.result;
    },
    isInMembership: () => stub.isMember,
  });
  return { timeline, joinTransport, links: () => peers.map(({ id }) => id), stub };
}

/** Waits for pending promise callbacks, without advancing the simulated clock. */
const flushPromises = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("polls until a member of its own cluster responds, then connects to the members in the response", async () => {
  const { timeline, joinTransport, links, stub } = setUp();
  joinTransport.setPeers([]);
  joinTransport.start();
  await flushPromises();
  await timeline.run(3_500);
  assert.deepEqual([stub.queryCount, links()], [4, []]);
  stub.result = new Error("no such host");
  await timeline.run(1_000);
  stub.result = [description(98n, [7n, 8n])];
  await timeline.run(1_000);
  assert.deepEqual([stub.queryCount, links()], [6, []]);
  stub.result = [description(98n, [7n, 8n]), description(99n, [1n, 2n, 3n])];
  await timeline.run(1_000);
  assert.deepEqual(links(), [1n, 2n]);
});

test("connects to both the replica's peers and the discovered peers until the log contains this member, then only to the replica's peers", async () => {
  const { timeline, joinTransport, links, stub } = setUp();
  stub.result = [description(99n, [1n, 2n, 3n])];
  joinTransport.setPeers([]);
  joinTransport.start();
  await flushPromises();
  assert.deepEqual(links(), [1n, 2n]);
  joinTransport.setPeers([peer(2n), peer(4n)]);
  assert.deepEqual(links(), [1n, 2n, 4n]);
  stub.isMember = true;
  await timeline.run(1_000);
  assert.deepEqual(links(), [2n, 4n]);
  const { queryCount } = stub;
  await timeline.run(10_000);
  assert.equal(stub.queryCount, queryCount);
});

test("closing stops the polling and ignores a response that is in flight", async () => {
  const { timeline, joinTransport, links, stub } = setUp();
  stub.result = [description(99n, [1n])];
  joinTransport.start();
  await joinTransport.close();
  await flushPromises();
  await timeline.run(5_000);
  assert.deepEqual([stub.queryCount, links()], [1, []]);
});
