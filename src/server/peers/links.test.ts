import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import { addressOf, peer, portOf, seededRandom, type TestMemberOptions, text } from "./testing/member.ts";
import { createWorld, send, startPair, texts, type World } from "./testing/world.ts";
import { FrameKind } from "./transport.ts";

const { engine, forward } = FrameKind;

/** Makes the network deliver data in many small chunks. */
function fragmentWrites({ faults }: World): void {
  faults.chunking = true;
  faults.splitRate = 0.9;
}

suite("links", () => {
  test("deliver whole frames in order with their sender, group and kind, even if the network fragments them", async () => {
    const w = await startPair();
    const random = seededRandom(5);
    fragmentWrites(w);
    const sent: unknown[] = [];
    for (let i = 0; i < 200; i++) {
      const kind = i % 2 === 0 ? engine : forward;
      const pieces = [...text(`frame ${i} `), ...text("x".repeat(random.uint32() % 60)), new Uint8Array(0)];
      assert.equal(w.a.transport.send(2n, i * 1000, kind, pieces, false), true);
      const whole = pieces.map((piece) => new TextDecoder().decode(piece)).join("");
      sent.push({ from: 1n, group: i * 1000, kind, text: whole });
      if (i % 7 === 0) w.a.transport.flush();
    }
    w.a.transport.flush();
    await w.advance(10);
    assert.deepEqual(w.b.frames, sent);
    assert.deepEqual(w.a.frames, []);
    await w.close();
  });

  test("write nothing until flush, then write all queued frames in one call", async () => {
    const w = await startPair();
    const [connection] = w.network.dialled(portOf(2n));
    assert.ok(connection);
    let writes = 0;
    const write = connection.write.bind(connection);
    connection.write = (pieces) => {
      writes++;
      return write(pieces);
    };
    for (let i = 0; i < 10; i++) send(w.a, 2n, `${i}`);
    await w.advance(20);
    assert.equal(w.b.frames.length, 0);
    w.a.transport.flush();
    assert.equal(writes, 1);
    await w.advance(20);
    assert.equal(w.b.frames.length, 10);
    w.a.transport.flush();
    assert.equal(writes, 1, "an empty flush writes nothing");
    await w.close();
  });

  test("frames sent while a link is down are dropped and counted, and an unknown member has no link", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    assert.equal(send(a, 2n, "x"), false);
    assert.equal(a.transport.link(2n), null);
    assert.equal(a.transport.traffic(2n), null);
    a.transport.setPeers([peer(2n)]);
    assert.equal(send(a, 2n, "x"), false);
    const status = a.transport.link(2n);
    assert.deepEqual(status, { connected: false, queuedBytes: 0, droppedFrames: 1, lastError: null });
    await w.close();
  });

  test("frames queued when the link breaks are dropped and counted, never sent on the next connection", async () => {
    const w = await startPair();
    send(w.a, 2n, "one");
    send(w.a, 2n, "two");
    w.network.dialled(portOf(2n))[0]?.reset();
    await w.advance(100);
    w.a.transport.flush();
    assert.equal(w.a.transport.link(2n)?.droppedFrames, 2);
    send(w.a, 2n, "three");
    w.a.transport.flush();
    await w.advance(10);
    assert.deepEqual(texts(w.b), ["three"]);
    await w.close();
  });

  test("a lost link is reported once, immediately, and reconnects automatically", async () => {
    const w = await startPair();
    w.network.dialled(portOf(2n))[0]?.reset();
    await w.advance(1);
    assert.deepEqual(w.a.events, ["up 2", "lost 2: member 2: link lost: ECONNRESET: the connection was reset"]);
    assert.equal(w.a.transport.link(2n)?.connected, false);
    assert.match(w.a.transport.link(2n)?.lastError ?? "", /ECONNRESET/);
    await w.advance(100);
    assert.equal(w.a.events.at(-1), "up 2");
    assert.equal(w.a.transport.link(2n)?.lastError, null);
    await w.close();
  });

  test("over any number of resets each frame arrives at most once and in order", async () => {
    let total = 0;
    await fc.assert(
      fc.property(fc.integer(), async (seed) => {
        const w = await startPair({}, seed);
        const random = seededRandom(seed);
        fragmentWrites(w);
        w.faults.link("m1", "m2").maxDelayMs = 10;
        for (let i = 0; i < 120; i++) {
          send(w.a, 2n, `${i}`);
          if (random.uint32() % 3 === 0) w.a.transport.flush();
          if (random.uint32() % 15 === 0) w.network.dialled(portOf(2n))[0]?.reset();
          if (random.uint32() % 25 === 0) w.network.dialled(portOf(2n))[0]?.destroy();
          await w.advance(random.uint32() % 12);
        }
        await w.advance(3000);
        send(w.a, 2n, "last");
        w.a.transport.flush();
        await w.advance(1000);
        const arrived = texts(w.b);
        assert.equal(arrived.pop(), "last");
        const numbers = arrived.map(Number);
        for (let i = 1; i < numbers.length; i++) {
          assert.ok((numbers[i] ?? 0) > (numbers[i - 1] ?? 0), `${numbers[i]} after ${numbers[i - 1]}`);
        }
        total += numbers.length;
        await w.close();
      }),
      { numRuns: 15 },
    );
    assert.ok(total > 0, "frames arrive between the resets");
  });

  test("retries use exponential backoff and rotate through the addresses", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    a.transport.setPeers([peer(2n, 7102, 7202, 7302)]);
    await w.advance(20_000);
    const { attempts } = w.network;
    assert.equal(attempts[0]?.at, 0);
    assert.deepEqual(
      attempts.slice(0, 6).map((attempt) => attempt.port),
      [7102, 7202, 7302, 7102, 7202, 7302],
    );
    const waits = attempts.slice(1).map((attempt, i) => attempt.at - (attempts[i]?.at ?? 0) - 1);
    assert.ok((waits[0] ?? 99) <= 20, `first retry after ${waits[0]} ms`);
    waits.slice(1, 6).forEach((wait, i) => {
      const backoffMs = 20 * 2 ** (i + 1);
      assert.ok(wait >= backoffMs / 2 && wait <= backoffMs, `retry ${i + 2} after ${wait} ms`);
    });
    assert.ok(Math.max(...waits) <= 1000);
    assert.ok(attempts.length >= 20 && attempts.length <= 60, `${attempts.length} attempts in 20 s`);
    assert.equal(a.events.length, w.network.attempts.length);
    assert.equal(
      a.events[0],
      "lost 2: member 2: cannot connect to m2:7102: ECONNREFUSED: nothing is listening on m2:7102",
    );
    await w.close();
  });

  test("the backoff is reset once a link has stayed up, even after a long outage", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    a.transport.setPeers([peer(2n)]);
    await w.advance(20_000);
    await w.start({ id: 2n });
    await w.advance(5000);
    assert.equal(a.events.at(-1), "up 2");
    w.network.dialled(portOf(2n))[0]?.reset();
    await w.advance(25);
    assert.equal(a.events.at(-1), "up 2");
    assert.match(a.events.at(-2) ?? "", /^lost 2/);
    await w.close();
  });

  test("an unreachable peer causes one warning, not one per attempt", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    a.transport.setPeers([peer(2n)]);
    await w.advance(10_000);
    assert.equal(a.log.filter((line) => line.startsWith("warn")).length, 1);
    await w.close();
  });

  test("a link that fails right after each connect still backs off", async () => {
    const w = await startPair();
    const before = w.network.attempts.length;
    for (let ms = 0; ms < 5000; ms += 5) {
      w.network.dialled(portOf(2n))[0]?.reset();
      await w.advance(5);
    }
    const attempts = w.network.attempts.slice(before).filter((attempt) => attempt.port === portOf(2n));
    assert.ok(attempts.length < 25, `${attempts.length} attempts in 5 s`);
    await w.close();
  });

  test("connection attempts and handshakes time out if the peer does not respond", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    w.partition(1n, 2n);
    a.transport.setPeers([peer(2n)]);
    await w.advance(1100);
    assert.deepEqual(a.events, [
      "lost 2: member 2: cannot connect to m2:7002: ETIMEDOUT: no response from m2:7002 within 1000 ms",
    ]);
    w.faults.heal("m1", "m2");
    await w.environmentAt(portOf(2n)).network.listen(addressOf(portOf(2n)), () => undefined);
    // The attempt in flight times out. The next one connects but gets no handshake response.
    await w.advance(4500);
    assert.equal(a.events.at(-1), "lost 2: member 2: m2:7002 did not respond within 2000 ms");
    await w.close();
  });
});

suite("peer admission", () => {
  const refusals: readonly [string, TestMemberOptions, RegExp][] = [
    ["another cluster", { id: 2n, clusterId: 0xbadn }, /wrong cluster: c1 requested, this is bad/],
    ["another member", { id: 3n, port: portOf(2n) }, /wrong member: 2 requested, 3 listens here/],
    [
      "a second process of the same member",
      { id: 1n, port: portOf(2n), seed: 9 },
      /another process has the same member ID/,
    ],
  ];
  for (const [description, other, reason] of refusals) {
    test(`${description} refuses the connection, and both ends report the reason`, async () => {
      const w = createWorld();
      const a = await w.start({ id: 1n });
      const b = await w.start(other);
      a.transport.setPeers([peer(2n)]);
      await w.advance(30);
      assert.match(a.events[0] ?? "", /^lost 2: member 2: no link with m2:7002: /);
      assert.match(a.events[0] ?? "", reason);
      assert.match(a.transport.link(2n)?.lastError ?? "", reason);
      assert.ok(b.log.some((line) => line.startsWith("warn member 1 at") && reason.test(line)));
      assert.equal(send(a, 2n, "x"), false);
      assert.deepEqual(b.frames, []);
      await w.close();
    });
  }

  test("a second process with the same member ID is refused until the first disconnects", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    const original = await w.start({ id: 2n });
    original.transport.setPeers([peer(1n)]);
    await w.advance(30);
    const copy = await w.start({ id: 2n, port: portOf(2n) + 100, seed: 9 });
    copy.transport.setPeers([peer(1n)]);
    await w.advance(5_000);
    assert.deepEqual(original.events, ["up 1"]);
    assert.match(copy.events.at(-1) ?? "", /2 is already connected: another process has the same member ID/);
    assert.equal(send(copy, 1n, "a vote"), false);
    assert.deepEqual(a.frames, []);
    await original.transport.close();
    await w.advance(3_000);
    assert.equal(copy.events.at(-1), "up 1");
    await w.close();
  });

  test("a refused peer that keeps retrying causes only one warning", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    const b = await w.start({ id: 2n, clusterId: 0xbadn });
    a.transport.setPeers([peer(2n)]);
    await w.advance(10_000);
    assert.ok(a.events.length > 5, "the refused peer kept retrying");
    assert.equal(b.log.filter((line) => /^warn .*rejected/.test(line)).length, 1);
    await w.close();
  });

  test("a member detects that it dialled itself", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    a.transport.setPeers([peer(2n, portOf(1n))]);
    await w.advance(30);
    assert.match(a.events[0] ?? "", /the member connected to itself: check the peer URLs/);
    await w.close();
  });

  test("an HTTP server at a peer's address is reported as not a Quorate peer", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    await w.environmentAt(portOf(2n)).network.listen(addressOf(portOf(2n)), (connection) => {
      connection.write(text("HTTP/1.1 400 Bad Request\r\n\r\n"));
    });
    a.transport.setPeers([peer(2n)]);
    await w.advance(10);
    assert.match(a.events[0] ?? "", /it is not a Quorate peer \(it speaks HTTP/);
    await w.close();
  });

  test("a member does not dial its own ID in the member list", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n });
    a.transport.setPeers([peer(1n)]);
    await w.advance(100);
    assert.deepEqual(w.network.attempts, []);
    await w.close();
  });

  test("peers that are not in the member list are accepted up to maxUnknownPeers", async () => {
    const w = createWorld();
    const a = await w.start({ id: 1n, limits: { maxUnknownPeers: 2 } });
    const others = [];
    for (const id of [2n, 3n, 4n]) {
      const other = await w.start({ id });
      other.transport.setPeers([peer(1n)]);
      others.push(other);
      await w.advance(10);
    }
    assert.deepEqual(
      others.map((other) => other.events[0]?.slice(0, 4)),
      ["up 1", "up 1", "lost"],
    );
    assert.match(others[2]?.events[0] ?? "", /4 is not in the member list, and 2 such members are connected already/);
    const [two, three, four] = others;
    assert.ok(two && three && four);
    send(two, 1n, "from a stranger");
    two.transport.flush();
    await w.advance(10);
    assert.deepEqual(texts(a), ["from a stranger"]);
    // Adding a peer to the member list frees its slot.
    a.transport.setPeers([peer(2n)]);
    await w.advance(2000);
    assert.equal(four.events.at(-1), "up 1");
    await w.close();
  });
});
