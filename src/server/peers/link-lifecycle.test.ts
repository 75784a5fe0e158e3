import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { QuorateError } from "../../errors.ts";
import { createTransport } from "./links.ts";
import { addressOf, peer, portOf, recordingLogger, seededRandom } from "./testing/member.ts";
import { createWorld, send, startPair, texts } from "./testing/world.ts";

suite("queue limits", () => {
  test("bulk frames are dropped at a lower queue size than other frames, and accepted again after the queue drains", async () => {
    const w = await startPair({ maxFrameBytes: 1000, maxBulkQueueBytes: 2000, maxQueueBytes: 4000 });
    // The socket accepts almost no data.
    w.partition(1n, 2n);
    w.faults.bufferBytes = 1;
    const kilobyte = "k".repeat(980); // 1000 with its header
    const trySend = (bulk: boolean): boolean => {
      const accepted = send(w.a, 2n, kilobyte, bulk);
      w.a.transport.flush();
      return accepted;
    };
    assert.deepEqual([trySend(true), trySend(true), trySend(true)], [true, true, false]);
    assert.deepEqual([trySend(false), trySend(false), trySend(false)], [true, true, false]);
    assert.deepEqual(w.a.transport.link(2n), {
      connected: true,
      queuedBytes: 3999,
      droppedFrames: 2,
      lastError: null,
    });
    w.faults.bufferBytes = 1 << 16;
    w.faults.heal("m1", "m2");
    await w.advance(10);
    assert.equal(w.b.frames.length, 4);
    assert.equal(w.a.transport.link(2n)?.queuedBytes, 0);
    assert.equal(trySend(true), true);
    await w.advance(10);
    assert.equal(w.b.frames.length, 5, "a dropped frame leaves no gap in the sequence");
    await w.close();
  });

  test("unflushed frames count towards the queue limit", async () => {
    const w = await startPair({ maxFrameBytes: 1000, maxBulkQueueBytes: 1000, maxQueueBytes: 2000 });
    const kilobyte = "k".repeat(980);
    assert.deepEqual(
      [1, 2, 3].map(() => send(w.a, 2n, kilobyte)),
      [true, true, false],
    );
    await w.close();
  });

  test("a frame above the size limit is dropped and logged as an error; one at the limit is sent", async () => {
    const w = await startPair({ maxFrameBytes: 100 });
    assert.equal(send(w.a, 2n, "x".repeat(101)), false);
    assert.ok(w.a.log.some((line) => line === "error frame to 2 dropped: 101 bytes, above the limit of 100"));
    assert.equal(send(w.a, 2n, "x".repeat(100)), true);
    w.a.transport.flush();
    await w.advance(10);
    assert.equal(w.b.frames.length, 1);
    assert.equal(w.a.transport.link(2n)?.droppedFrames, 1);
    await w.close();
  });

  test("traffic is counted on both ends", async () => {
    const w = await startPair();
    send(w.a, 2n, "12345");
    send(w.a, 2n, "");
    w.a.transport.flush();
    await w.advance(10);
    assert.deepEqual(w.a.transport.traffic(2n), { sentFrames: 2, sentBytes: 45, receivedFrames: 0, receivedBytes: 0 });
    assert.deepEqual(w.b.transport.traffic(1n), { sentFrames: 0, sentBytes: 0, receivedFrames: 2, receivedBytes: 45 });
    await w.close();
  });
});

suite("keepalive", () => {
  test("an idle link stays up", async () => {
    const w = await startPair();
    await w.advance(60_000);
    assert.deepEqual(w.a.events, ["up 2"]);
    assert.deepEqual(w.b.events, ["up 1"]);
    send(w.a, 2n, "still here");
    w.a.transport.flush();
    await w.advance(10);
    assert.deepEqual(texts(w.b), ["still here"]);
    assert.deepEqual(w.a.frames, [], "keepalive frames are not delivered");
    await w.close();
  });

  test("both ends detect a silent network partition, and reconnect when it heals", async () => {
    const w = await startPair();
    w.partition(1n, 2n);
    await w.advance(6000);
    assert.equal(w.a.events[1], "lost 2: member 2: link lost: no data received for 4000 ms");
    assert.equal(w.b.events[1], "lost 1: member 1: link lost: no data received for 4000 ms");
    const firstFour = w.network.connections.slice(0, 4);
    assert.ok(firstFour.every((end) => end.closed));
    assert.ok(w.b.log.some((line) => /^info member 1 from .* disconnected: no data received for 4000 ms/.test(line)));
    // Both links recover when the partition heals.
    w.faults.heal("m1", "m2");
    await w.advance(2500);
    assert.equal(w.a.events.at(-1), "up 2");
    assert.equal(w.b.events.at(-1), "up 1");
    await w.close();
  });

  test("a link is dropped when only the return path is blocked", async () => {
    const w = await startPair();
    w.faults.block("m2", "m1");
    await w.advance(6000);
    assert.match(w.a.events[1] ?? "", /no data received for 4000 ms/);
    await w.close();
  });

  test("a slow link that makes progress stays up", async () => {
    const w = await startPair();
    w.faults.link("m1", "m2").bytesPerMs = 0.5;
    send(w.a, 2n, "x".repeat(10_000)); // Takes 20 seconds to arrive.
    w.a.transport.flush();
    await w.advance(15_000);
    assert.deepEqual(texts(w.b), []);
    await w.advance(10_000);
    assert.equal(w.b.frames.length, 1);
    assert.deepEqual(w.a.events, ["up 2"]);
    await w.close();
  });
});

suite("membership changes and transport lifecycle", () => {
  test("removing a peer from the member list closes its link without a linkLost event", async () => {
    const w = await startPair();
    w.a.transport.setPeers([]);
    assert.equal(w.a.transport.link(2n), null);
    assert.equal(send(w.a, 2n, "x"), false);
    await w.advance(5000);
    assert.deepEqual(w.a.events, ["up 2"]);
    assert.equal(w.network.dialled(portOf(2n)).length, 0);
    // Member 2 is no longer in member 1's member list, but can still send to member 1.
    send(w.b, 1n, "bye");
    w.b.transport.flush();
    await w.advance(10);
    assert.deepEqual(texts(w.a), ["bye"]);
    await w.close();
  });

  test("the link reconnects to a peer's new address", async () => {
    const w = await startPair();
    w.a.transport.setPeers([peer(2n, portOf(2n), 7777)]);
    await w.advance(10);
    assert.deepEqual(w.a.events, ["up 2"], "the link stays up while its address is still among the peer's addresses");
    await w.b.transport.close();
    const moved = await w.start({ id: 2n, port: 7777 });
    await w.advance(10);
    const before = w.a.events.length;
    w.a.transport.setPeers([peer(2n, 7777)]);
    await w.advance(1200);
    assert.ok(before >= 1);
    assert.equal(w.a.events.at(-1), "up 2");
    send(w.a, 2n, "found");
    w.a.transport.flush();
    await w.advance(10);
    assert.deepEqual(texts(moved), ["found"]);
    await w.close();
  });

  test("the link is dropped when its address is removed from the peer's addresses", async () => {
    const w = await startPair();
    w.a.transport.setPeers([peer(2n, 7777)]);
    assert.equal(w.a.events.at(-1), "lost 2: member 2: link lost: the peer's addresses have changed");
    await w.close();
  });

  test("a restarted peer reconnects, and its frames are delivered", async () => {
    const w = await startPair();
    await w.b.transport.close();
    await w.advance(500);
    const again = await w.start({ id: 2n, seed: 77 });
    again.transport.setPeers([peer(1n)]);
    await w.advance(1500);
    assert.equal(w.a.events.at(-1), "up 2");
    send(again, 1n, "back");
    again.transport.flush();
    await w.advance(10);
    assert.deepEqual(texts(w.a), ["back"]);
    await w.close();
  });

  test("a closed transport delivers no frames, emits no events and opens no links", async () => {
    const w = await startPair();
    send(w.b, 1n, "too late");
    w.b.transport.flush();
    await w.a.transport.close();
    await w.a.transport.close();
    w.a.transport.setPeers([peer(2n)]);
    const { length } = w.a.events;
    await w.advance(5000);
    assert.deepEqual(w.a.frames, []);
    assert.equal(w.a.events.length, length);
    assert.equal(w.a.transport.link(2n), null);
    await w.close();
  });

  test("closing a transport without peers leaves no timer", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    await w.advance(2500);
    await a.transport.close();
    assert.equal(w.pendingTimers, 0);
    await w.close();
  });

  test("a connection that is established after its peer left the member list is closed", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    await w.start({ id: 2n });
    a.transport.setPeers([peer(2n)]);
    await w.advance(0.5);
    assert.equal(w.network.attempts.length, 1);
    a.transport.setPeers([]);
    await w.advance(10);
    assert.equal(w.network.connections.length, 2);
    assert.ok(w.network.connections.every((end) => end.closed));
    await w.close();
  });

  test("closing the transport in a frame handler drops the remaining frames of the same chunk", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    const received: string[] = [];
    const transport = await createTransport({
      environment: { ...w.environmentAt(portOf(2n)), random: seededRandom(2), logger: recordingLogger([]) },
      identity: { clusterId: 0xc1n, memberId: 2n },
      listenAddresses: [addressOf(portOf(2n))],
      events: {
        frame: (_from, _group, _kind, payload) => {
          received.push(new TextDecoder().decode(payload));
          if (received.length === 2) void transport.close();
        },
        linkUp: () => undefined,
        linkLost: () => undefined,
      },
    });
    a.transport.setPeers([peer(2n)]);
    await w.advance(10);
    // Concatenate the buffers of each write, so that all frames arrive in one chunk.
    const [connection] = w.network.dialled(portOf(2n));
    assert.ok(connection);
    const write = connection.write.bind(connection);
    connection.write = (pieces) => write([Buffer.concat(pieces)]);
    for (const value of ["one", "two", "three"]) send(a, 2n, value);
    a.transport.flush();
    await w.advance(10);
    assert.deepEqual(received, ["one", "two"]);
    await w.close();
  });

  test("a linkLost handler may call setPeers", async () => {
    const w = createWorld();
    const log: string[] = [];
    const transport = await createTransport({
      environment: { ...w.environmentAt(portOf(1n)), random: seededRandom(1), logger: recordingLogger(log) },
      identity: { clusterId: 0xc1n, memberId: 1n },
      listenAddresses: [{ host: "m1", port: 0 }],
      events: {
        frame: () => undefined,
        linkUp: () => undefined,
        linkLost: (id) => {
          log.push(`lost ${id}`);
          transport.setPeers(id === 2n ? [peer(3n)] : []);
        },
      },
    });
    assert.ok((transport.addresses[0]?.port ?? 0) > 0);
    transport.setPeers([peer(2n)]);
    await w.advance(5000);
    assert.deepEqual(
      log.filter((line) => line.startsWith("lost")),
      ["lost 2", "lost 3"],
    );
    await transport.close();
    await w.close();
  });

  test("createTransport fails with PEER_LISTEN if an address is in use, releasing the other addresses, and rejects member ID 0", async () => {
    const w = createWorld();
    await w.start({ id: 1n, port: 7001 });
    const listenAddresses = [7009, 7001].map((port) => ({ host: "m1", port }));
    const environment = { ...w.environmentAt(portOf(1n)), random: seededRandom(1), logger: recordingLogger([]) };
    const events = { frame: () => undefined, linkUp: () => undefined, linkLost: () => undefined };
    const identity = { clusterId: 1n, memberId: 2n };
    await assert.rejects(
      createTransport({ environment, identity, listenAddresses, events }),
      (error: unknown) =>
        error instanceof QuorateError &&
        error.code === "PEER_LISTEN" &&
        /cannot listen for peers on m1:7001: EADDRINUSE/.test(error.message) &&
        (error.cause as { code?: string }).code === "EADDRINUSE",
    );
    await w.environmentAt(portOf(1n)).network.listen({ host: "m1", port: 7009 }, () => undefined);
    await assert.rejects(
      createTransport({ environment, identity: { clusterId: 1n, memberId: 0n }, listenAddresses: [], events }),
      /the member id is 0/,
    );
    await w.close();
  });
});
