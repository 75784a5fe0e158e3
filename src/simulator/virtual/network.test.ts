/** Tests the simulated network's guarantees. Network and machine faults are tested in network-faults.test.ts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { Connection } from "../../environment.ts";
import { connectPair } from "./testing/connection-pair.ts";
import { bytes, MachineFixture, text } from "./testing/fixture.ts";

test("bytes arrive in order and unchanged, however they are split, merged, delayed or blocked", async () => {
  const script = fc.record({
    seed: fc.integer(),
    chunking: fc.boolean(),
    sizes: fc.array(fc.nat(30_000), { minLength: 1, maxLength: 30 }),
    pauses: fc.array(fc.nat(4), { minLength: 1, maxLength: 10 }),
    bufferBytes: fc.integer({ min: 1000, max: 70_000 }),
  });
  await fc.assert(
    fc.property(script, async ({ seed, chunking, sizes, pauses, bufferBytes }) => {
      const pair = await connectPair(new MachineFixture(seed, { chunking }));
      pair.sim.network.bufferBytes = bufferBytes;
      const sent: Uint8Array[] = [];
      const received: Uint8Array[] = [];
      pair.far.onData((chunk) => {
        assert.ok(chunk.length > 0);
        received.push(chunk.slice());
        chunk.fill(0);
      });
      let last = 0;
      pair.near.onDrain(() => {
        last = 0;
      });
      for (const [index, size] of sizes.entries()) {
        const piece = new Uint8Array(size).fill(index + 1);
        sent.push(piece);
        last = pair.near.write([piece, new Uint8Array(0)]);
        const link = pair.sim.network.link("a", "b");
        if (index % 5 === 1) pair.far.pause();
        if (index % 5 === 3) pair.far.resume();
        if (index % 7 === 2) link.block();
        await pair.sim.timeline.run(pauses[index % pauses.length] ?? 0);
        link.unblock();
      }
      pair.far.resume();
      await pair.sim.timeline.run(60_000);
      assert.equal(last, 0, "the drain handler is called once the queue is empty");
      assert.equal(pair.near.write([]), 0);
      assert.ok(
        Buffer.concat(received).equals(Buffer.concat(sent)),
        "the received bytes differ from the sent bytes (diff omitted because of its size)",
      );
    }),
    { numRuns: 150 },
  );
});

test("without faults, data arrives after the link's delay, and the buffers of a vectored write arrive as one chunk", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  sim.network.link("a", "b").minDelayMs = 3;
  sim.network.link("a", "b").maxDelayMs = 3;
  const seen: string[] = [];
  far.onData((chunk) => seen.push(`${text(chunk)} ${sim.timeline.now - start}`));
  const start = sim.timeline.now;
  near.write([bytes("one"), bytes(" two")]);
  await sim.timeline.run(1);
  near.write([bytes("three")]);
  await sim.timeline.run(10);
  assert.deepEqual(seen, ["one two 3", "three 4"]);
});

test("with chunking, the received chunks differ from the writes and vary by seed", async () => {
  const shapes = new Set<string>();
  for (let seed = 0; seed < 10; seed++) {
    const { sim, near, far } = await connectPair(new MachineFixture(seed, { chunking: true }));
    const sizes: number[] = [];
    far.onData((chunk) => sizes.push(chunk.length));
    for (let round = 0; round < 50; round++) {
      near.write([new Uint8Array(100)]);
      await sim.timeline.run(0.1);
    }
    await sim.timeline.run(10);
    assert.equal(
      sizes.reduce((sum, size) => sum + size, 0),
      5000,
    );
    assert.ok(sizes.some((size) => size < 100));
    assert.ok(sizes.some((size) => size > 100));
    shapes.add(sizes.join());
  }
  assert.equal(shapes.size, 10);
});

test("pausing the receiver makes the sender's queue grow, and resuming it drains the queue", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  let received = 0;
  let drains = 0;
  near.onDrain(() => drains++);
  far.onData((chunk) => {
    received += chunk.length;
  });
  far.pause();
  assert.equal(near.write([new Uint8Array(40_000)]), 0, "the kernel accepts a write that fits in its buffer");
  assert.equal(near.write([new Uint8Array(40_000)]), 80_000 - 65_536);
  assert.equal(near.write([new Uint8Array(100_000)]), 180_000 - 65_536);
  await sim.timeline.run(1000);
  assert.equal(received, 0);
  assert.equal(near.write([]), 180_000 - 65_536);
  far.resume();
  await sim.timeline.run(1000);
  assert.equal(received, 180_000);
  assert.equal(near.write([]), 0);
  assert.equal(drains, 1);
});

test("data is buffered until a handler is set, and a handler can pause between chunks", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  near.write([new Uint8Array(50_000).fill(1)]);
  await sim.timeline.run(10);
  near.write([new Uint8Array(10_000).fill(2)]);
  await sim.timeline.run(10);
  const sizes: number[] = [];
  far.onData((chunk) => {
    sizes.push(chunk.length);
    far.pause();
  });
  await sim.timeline.run(10);
  assert.deepEqual(sizes, [60_000], "one read returns all buffered data, up to 64 KiB");
  near.write([new Uint8Array(10_000)]);
  await sim.timeline.run(10);
  assert.equal(sizes.length, 1);
  far.resume();
  await sim.timeline.run(10);
  assert.deepEqual(sizes, [60_000, 10_000]);
});

function recordCloses(connection: Connection): string[] {
  const seen: string[] = [];
  connection.onClose((reason) => seen.push(reason?.message ?? "no reason"));
  return seen;
}

test("each end reports the close once, after the data, even to a handler that is set later; only the closing end gets the reason", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  const seen: string[] = [];
  far.onData((chunk) => seen.push(text(chunk)));
  far.onClose((reason) => seen.push(reason?.message ?? "no reason"));
  near.onData(() => assert.fail("no data may arrive after the close"));
  near.write([bytes("last words")]);
  far.write([bytes("too late")]);
  near.destroy(new Error("had enough"));
  near.destroy(new Error("again"));
  assert.equal(near.write([bytes("x")]), 0);
  await sim.timeline.run(100);
  assert.deepEqual(seen, ["last words", "no reason"]);
  const late = recordCloses(near);
  assert.deepEqual(late, [], "the handler must not be called from within onClose");
  await sim.timeline.run(1);
  assert.deepEqual(late, ["had enough"]);
  assert.equal(far.write([bytes("x")]), 0);
  far.destroy();
  await sim.timeline.run(100);
  assert.equal(seen.length, 2);
});

test("a paused end reports the close only after it has read the preceding data", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  const seen: string[] = [];
  far.onData((chunk) => seen.push(text(chunk)));
  far.onClose(() => seen.push("closed"));
  far.pause();
  near.write([bytes("data")]);
  near.destroy();
  await sim.timeline.run(100);
  assert.deepEqual(seen, []);
  far.resume();
  await sim.timeline.run(100);
  assert.deepEqual(seen, ["data", "closed"]);
});

test("closing with unread data resets the connection", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  const seen = recordCloses(near);
  near.write([bytes("unread")]);
  await sim.timeline.run(10);
  far.destroy();
  await sim.timeline.run(10);
  assert.match(seen.join(), /^ECONNRESET/);
});

test("listen() assigns ephemeral ports and rejects ports in use; connect() reaches loopback and rejects closed ports and unknown hosts", async () => {
  const sim = new MachineFixture();
  const a = sim.boot(sim.machine("a"));
  const b = sim.boot(sim.machine("b"));
  const ignore = (): void => undefined;
  const first = await a.network.listen({ host: "a", port: 0 }, ignore);
  const second = await a.network.listen({ host: "a", port: 0 }, ignore);
  assert.notEqual(first.address.port, second.address.port);
  assert.ok(first.address.port > 0);
  await assert.rejects(a.network.listen(first.address, ignore), { code: "EADDRINUSE" });
  await assert.rejects(b.network.listen(first.address, ignore), {
    code: "EADDRNOTAVAIL",
    message: /a is not an address of host b/,
  });
  await b.network.listen({ host: "0.0.0.0", port: first.address.port }, ignore);
  await assert.rejects(sim.until(b.network.connect({ host: "a", port: 1 }, 1000)), { code: "ECONNREFUSED" });
  await assert.rejects(sim.until(b.network.connect({ host: "c", port: 1 }, 1000)), { code: "ENOTFOUND" });
  await a.network.listen({ host: "127.0.0.1", port: 7 }, ignore);
  const before = sim.timeline.now;
  const own = await sim.until(a.network.connect({ host: "localhost", port: 7 }, 1000));
  assert.equal(sim.timeline.now, before, "a loopback connection has no delay");
  assert.equal(own.remote, "localhost:7");
  await assert.rejects(sim.until(b.network.connect({ host: "a", port: 7 }, 1000)), { code: "ECONNREFUSED" });
  assert.ok(await sim.until(b.network.connect(first.address, 1000)));
  assert.throws(() => sim.machine("localhost"), /not a valid host name/);
});

test("closing a listener closes its accepted connections and frees its port", async () => {
  const { sim, near, listener, b } = await connectPair(new MachineFixture());
  const seen = recordCloses(near);
  await listener.close();
  await listener.close();
  await sim.timeline.run(10);
  assert.deepEqual(seen, ["no reason"]);
  await b.network.listen(listener.address, () => undefined);
});

test("data on different connections can be reordered, and accepted connections have differing remote addresses", async () => {
  const orders = new Set<string>();
  const names = new Set<string>();
  for (let seed = 0; seed < 20; seed++) {
    const sim = new MachineFixture(seed);
    const a = sim.boot(sim.machine("a"));
    const b = sim.boot(sim.machine("b"));
    const order: number[] = [];
    await b.network.listen({ host: "b", port: 1 }, (connection) => {
      names.add(connection.remote);
      connection.onData((chunk) => order.push(chunk[0] ?? 0));
    });
    const connect = (): Promise<Connection> => a.network.connect({ host: "b", port: 1 }, 1000);
    const connections = [await sim.until(connect()), await sim.until(connect()), await sim.until(connect())];
    for (const [index, connection] of connections.entries()) connection.write([Uint8Array.of(index)]);
    await sim.timeline.run(10);
    orders.add(order.join());
  }
  assert.ok(orders.size >= 4, [...orders].join(" "));
  assert.ok(names.size >= 3);
});

test("traffic on another link does not change a link's random delays", async () => {
  const arrival = async (others: boolean): Promise<number> => {
    const sim = new MachineFixture(7);
    const pair = await connectPair(sim);
    if (others) {
      const c = sim.boot(sim.machine("c"));
      const more = await sim.until(c.network.connect(pair.listener.address, 1000));
      for (let round = 0; round < 10; round++) more.write([bytes("x")]);
    }
    await sim.timeline.run(100);
    let elapsedMs = 0;
    const start = sim.timeline.now;
    pair.far.onData(() => {
      elapsedMs = sim.timeline.now - start;
    });
    pair.near.write([bytes("x")]);
    await sim.timeline.run(100);
    return Math.round(elapsedMs * 1e9);
  };
  assert.equal(await arrival(true), await arrival(false));
});
