/**
 * Tests what a program observes when links are blocked, slow or reset, and when the peer's process or machine fails.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { Connection } from "../../environment.ts";
import { type ConnectionPair, connectPair } from "./testing/connection-pair.ts";
import { bytes, MachineFixture, text } from "./testing/fixture.ts";

/** Creates a connection pair that records the data and close events of both ends in `seen`. */
async function recordedPair(seed = 1): Promise<ConnectionPair & { seen: string[] }> {
  const pair = await connectPair(new MachineFixture(seed));
  const seen: string[] = [];
  const watch = (name: string, end: Connection): void => {
    end.onData((chunk) => seen.push(`${name} ${text(chunk)}`));
    end.onClose((reason) => seen.push(`${name} ${reason === null ? "closed" : reason.message.split(":")[0]}`));
  };
  watch("near", pair.near);
  watch("far", pair.far);
  return { ...pair, seen };
}

test("under any sequence of faults, the received bytes are a prefix of the sent bytes", async () => {
  const events = [
    "block",
    "unblock",
    "block back",
    "unblock back",
    "reset",
    "blackhole",
    "kill",
    "crash",
    "boot",
    "destroy",
  ] as const;
  const step = fc.record({
    action: fc.constantFrom(...events, ...Array.from({ length: 15 }, () => "write" as const)),
    to: fc.constantFrom("a" as const, "b" as const),
    size: fc.integer({ min: 1, max: 5000 }),
    wait: fc.double({ min: 0, max: 3, noNaN: true }),
  });
  await fc.assert(
    fc.property(fc.integer(), fc.array(step, { minLength: 5, maxLength: 60 }), async (seed, steps) => {
      const sim = new MachineFixture(seed, { chunking: true, maxDelayMs: 2 });
      sim.network.tcpTimeoutMs = 8;
      sim.network.retransmitMs = 5;
      const { near, far, machines, a } = await connectPair(sim);
      const sent: Uint8Array[] = [];
      const received: Uint8Array[] = [];
      let closes = 0;
      far.onData((chunk) => {
        assert.equal(closes, 0, "no data may arrive after the close");
        received.push(chunk);
      });
      far.onClose(() => closes++);
      for (const [index, { action, to, size, wait }] of steps.entries()) {
        if (action === "write" && a.process.alive) {
          const piece = new Uint8Array(size).fill(index + 1);
          near.write([piece]);
          sent.push(piece);
        } else if (action === "block") sim.network.block("a", "b");
        else if (action === "unblock") sim.network.unblock("a", "b");
        else if (action === "block back") sim.network.block("b", "a");
        else if (action === "unblock back") sim.network.unblock("b", "a");
        else if (action === "reset") sim.network.reset("a", "b");
        else if (action === "blackhole") sim.network.blackhole("a", "b");
        else if (action === "destroy" && size < 1000) near.destroy();
        else if (action === "kill") machines[to].kill();
        else if (action === "crash") machines[to].crash();
        else if (action === "boot" && machines.a.process === null) sim.boot(machines.a);
        await sim.timeline.run(wait);
      }
      sim.network.heal("a", "b");
      await sim.timeline.run(1000);
      const all = Buffer.concat(sent);
      const arrived = Buffer.concat(received);
      assert.ok(
        arrived.equals(all.subarray(0, arrived.length)),
        `the ${arrived.length} bytes received are not a prefix of the bytes sent`,
      );
      assert.ok(closes <= 1);
    }),
    { numRuns: 300 },
  );
});

test("a blocked link holds data until it is unblocked, and the reverse direction is unaffected", async () => {
  const { sim, near, far, seen } = await recordedPair();
  sim.network.block("a", "b");
  near.write([bytes("held")]);
  far.write([bytes("passes")]);
  await sim.timeline.run(5000);
  assert.deepEqual(seen, ["near passes"]);
  sim.network.unblock("a", "b");
  near.write([bytes(" behind")]);
  await sim.timeline.run(1000);
  assert.equal(
    seen
      .slice(1)
      .map((line) => line.slice(4))
      .join(""),
    "held behind",
  );
});

test("blocking a link also holds data that is already in flight", async () => {
  const { sim, near, seen } = await recordedPair();
  near.write([bytes("in flight")]);
  sim.network.block("a", "b");
  await sim.timeline.run(1000);
  assert.deepEqual(seen, []);
  sim.network.heal("a", "b");
  await sim.timeline.run(1000);
  assert.deepEqual(seen, ["far in flight"]);
});

test("a link that was blocked twice reopens after two unblock() calls or one heal() call", async () => {
  const { network } = new MachineFixture();
  const link = network.link("a", "b");
  network.block("a", "b");
  network.block("a", "b");
  network.unblock("a", "b");
  assert.equal(link.blocked, true);
  network.unblock("a", "b");
  assert.equal(link.blocked, false);
  network.unblock("a", "b");
  link.blocked = true;
  network.block("a", "b");
  Object.assign(link, { minDelayMs: 5, maxDelayMs: 9, bytesPerMs: 1, resetRate: 1 });
  network.heal("b", "a");
  const { blocked, minDelayMs, maxDelayMs, bytesPerMs, resetRate } = link;
  assert.deepEqual([blocked, minDelayMs, maxDelayMs, bytesPerMs, resetRate], [false, 0.05, 0.5, Infinity, 0]);
});

test("a sender times out when its data stays unacknowledged, and the peer is not notified", async () => {
  const { sim, near, far, seen } = await recordedPair();
  sim.network.block("a", "b");
  near.write([bytes("lost")]);
  await sim.timeline.run(14_999);
  assert.deepEqual(seen, []);
  await sim.timeline.run(2);
  assert.deepEqual(seen, ["near ETIMEDOUT"]);
  sim.network.unblock("a", "b");
  await sim.timeline.run(60_000);
  assert.deepEqual(seen, ["near ETIMEDOUT"], "data that timed out must not arrive");
  far.write([bytes("anyone there?")]);
  await sim.timeline.run(10);
  assert.deepEqual(seen, ["near ETIMEDOUT", "far ECONNRESET"]);
});

test("a sender also times out when only the acknowledgements are lost, although its data arrived", async () => {
  const { sim, near, seen } = await recordedPair();
  sim.network.block("b", "a");
  near.write([bytes("arrives")]);
  await sim.timeline.run(15_001);
  assert.deepEqual(seen, ["far arrives", "near ETIMEDOUT"]);
});

test("without acknowledgements, a sender stalls once the kernel buffer is full", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  let received = 0;
  far.onData((chunk) => {
    received += chunk.length;
  });
  sim.network.block("b", "a");
  near.write([new Uint8Array(100_000)]);
  await sim.timeline.run(1000);
  assert.equal(received, 65_536);
  sim.network.unblock("b", "a");
  await sim.timeline.run(1000);
  assert.equal(received, 100_000);
});

test("a connection does not time out on a link that repeatedly opens for a short time", async () => {
  const { sim, near, seen } = await recordedPair();
  for (let round = 0; round < 10; round++) {
    sim.network.block("a", "b");
    near.write([bytes(String(round))]);
    await sim.timeline.run(5000);
    sim.network.unblock("a", "b");
    await sim.timeline.run(500);
  }
  assert.equal(seen.map((line) => line.slice(4)).join(""), "0123456789");
});

test("an idle connection survives a long partition", async () => {
  const { sim, near, seen } = await recordedPair();
  sim.network.block("a", "b");
  sim.network.block("b", "a");
  await sim.timeline.run(600_000);
  sim.network.heal("a", "b");
  near.write([bytes("still there")]);
  await sim.timeline.run(10);
  assert.deepEqual(seen, ["far still there"]);
});

test("a bandwidth limit is shared by all connections on a link, and data arrives in segments", async () => {
  const { sim, near, far, a, b, listener } = await connectPair(new MachineFixture());
  const other = await sim.until(a.network.connect(listener.address, 1000));
  Object.assign(sim.network.link("a", "b"), { bytesPerMs: 10, minDelayMs: 1, maxDelayMs: 1 });
  const arrivals: number[] = [];
  const sizes: number[] = [];
  const start = sim.timeline.now;
  far.onData((chunk) => {
    arrivals.push(sim.timeline.now - start);
    sizes.push(chunk.length);
  });
  near.write([new Uint8Array(100)]);
  other.write([new Uint8Array(200)]);
  await sim.timeline.run(2);
  near.write([new Uint8Array(10)]);
  await sim.timeline.run(100);
  assert.deepEqual(arrivals, [11, 32]);
  near.write([new Uint8Array(3000)]);
  await sim.timeline.run(1000);
  assert.deepEqual(sizes, [100, 10, 1460, 1460, 80]);
  assert.equal(b.process.alive, true);
});

test("when a bandwidth limit is lifted, the backlog arrives promptly and in order", async () => {
  const { sim, near, far } = await connectPair(new MachineFixture());
  const links = [sim.network.link("a", "b"), sim.network.link("b", "a")];
  for (const link of links) link.bytesPerMs = 0.01;
  const seen: string[] = [];
  far.onData((chunk) => {
    seen.push(...new TextDecoder().decode(chunk).split(" ").filter(Boolean));
    far.write([bytes("back ")]);
  });
  let responseBytes = 0;
  near.onData((chunk) => {
    responseBytes += chunk.length;
  });
  const words = Array.from({ length: 50 }, (_, at) => `${at}`);
  for (const word of words) {
    near.write([bytes(`${word} `)]);
    await sim.timeline.run(10);
  }
  assert.ok(seen.length < 5);
  for (const link of links) link.bytesPerMs = Number.POSITIVE_INFINITY;
  near.write([bytes("last ")]);
  await sim.timeline.run(2);
  assert.deepEqual(seen, [...words, "last"]);
  assert.ok(responseBytes > 0);
});

test("connect times out on a blocked link or a powered-off host, and succeeds if the link reopens in time", async () => {
  const { sim, a, machines, listener } = await connectPair(new MachineFixture());
  const connect = (timeoutMs: number): Promise<Connection> => a.network.connect(listener.address, timeoutMs);
  for (const [from, to] of [
    ["a", "b"],
    ["b", "a"],
  ] as const) {
    sim.network.block(from, to);
    const start = sim.timeline.now;
    await assert.rejects(sim.until(connect(700)), { code: "ETIMEDOUT", message: /b:1 within 700 ms/ });
    assert.ok(Math.abs(sim.timeline.now - start - 700) < 1e-6);
    const attempt = connect(5000);
    sim.timeline.at(sim.timeline.now + 500, () => sim.network.unblock(from, to));
    await sim.until(attempt);
    assert.ok(sim.timeline.now - start < 700 + 1100, "the lost packet is sent again after a second");
  }
  machines.b.crash();
  await assert.rejects(sim.until(connect(700)), { code: "ETIMEDOUT" });
  sim.boot(machines.b);
  await assert.rejects(sim.until(connect(700)), { code: "ECONNREFUSED" });
});

test("a reset, caused by a write or injected between two hosts, is reported to both ends", async () => {
  const { sim, near, far, seen } = await recordedPair();
  sim.network.link("b", "a").resetRate = 1;
  near.write([bytes("fine")]);
  await sim.timeline.run(10);
  far.write([bytes("resets")]);
  assert.deepEqual(seen, ["far fine"], "the close handler must not be called from within write");
  await sim.timeline.run(10);
  assert.deepEqual(seen, ["far fine", "far ECONNRESET", "near ECONNRESET"]);
  const next = await recordedPair();
  next.sim.network.reset("b", "a");
  await next.sim.timeline.run(10);
  assert.deepEqual(next.seen.toSorted(), ["far ECONNRESET", "near ECONNRESET"]);
});

test("the peer of a killed process receives at most a kernel buffer of data and then a reset; the process can restart and listen", async () => {
  const { sim, near, machines, b, seen } = await recordedPair();
  const accepted: Connection[] = [];
  near.write([bytes("sent")]);
  near.write([new Uint8Array(70_000)]);
  machines.a.kill();
  await sim.timeline.run(10);
  const last = seen.pop();
  assert.equal(last, "far ECONNRESET");
  const received = seen.reduce((sum, line) => sum + line.length - "far ".length, 0);
  assert.ok(received >= 4 && received <= 65_536, `${received} bytes`);
  assert.equal(b.process.alive, true);
  await assert.rejects(sim.until(b.network.connect({ host: "a", port: 1 }, 1000)), { code: "ECONNREFUSED" });
  const next = sim.boot(machines.a);
  await next.network.listen({ host: "a", port: 1 }, (connection) => accepted.push(connection));
  await sim.until(b.network.connect({ host: "a", port: 1 }, 1000));
  await sim.timeline.run(10);
  assert.equal(accepted.length, 1);
});

test("if the link is blocked, the peer of a killed process gets a reset only after it sends data and the link reopens", async () => {
  const { sim, far, machines, seen } = await recordedPair();
  sim.network.block("a", "b");
  machines.a.kill();
  await sim.timeline.run(1000);
  far.write([bytes("hello?")]);
  await sim.timeline.run(1000);
  assert.deepEqual(seen, []);
  sim.network.unblock("a", "b");
  await sim.timeline.run(1000);
  assert.deepEqual(seen, ["far ECONNRESET"]);
});

test("a machine without power does not respond, and after a reboot it resets its old connections", async () => {
  const { sim, far, machines, seen } = await recordedPair();
  machines.a.crash();
  await sim.timeline.run(60_000);
  assert.deepEqual(seen, [], "an idle peer is not notified");
  far.write([bytes("hello?")]);
  await sim.timeline.run(5000);
  assert.deepEqual(seen, []);
  sim.boot(machines.a);
  await sim.timeline.run(1000);
  assert.deepEqual(seen, ["far ECONNRESET"]);

  const longer = await recordedPair();
  longer.machines.a.crash();
  longer.far.write([bytes("hello?")]);
  await longer.sim.timeline.run(15_001);
  assert.deepEqual(longer.seen, ["far ETIMEDOUT"]);

  const notified = await recordedPair();
  notified.machines.a.crash({ reset: true });
  await notified.sim.timeline.run(10);
  assert.deepEqual(notified.seen, ["far ECONNRESET"]);
});

test("data in the kernel buffer at a power failure never arrives", async () => {
  const { sim, near, machines, seen } = await recordedPair();
  sim.network.block("a", "b");
  near.write([bytes("held")]);
  near.destroy();
  await sim.timeline.run(100);
  machines.a.crash();
  sim.boot(machines.a);
  sim.network.unblock("a", "b");
  await sim.timeline.run(1000);
  assert.deepEqual(seen, ["near closed"]);
});

test("while a process is paused, its kernel still accepts connections and buffers data up to the limit", async () => {
  const { sim, near, far, a, b, listener } = await connectPair(new MachineFixture());
  let received = 0;
  far.onData((chunk) => {
    received += chunk.length;
  });
  b.process.pause();
  assert.ok(near.write([new Uint8Array(200_000)]) > 0);
  assert.ok(await sim.until(a.network.connect(listener.address, 1000)));
  await sim.timeline.run(10_000);
  assert.equal(received, 0);
  assert.equal(near.write([]), 200_000 - 65_536);
  b.process.resume();
  await sim.timeline.run(100);
  assert.equal(received, 200_000);
  a.process.pause();
  near.write([new Uint8Array(100_000)]);
  await sim.timeline.run(100);
  assert.equal(received, 265_536, "a paused sender's kernel sends only the data that it has already accepted");
  a.process.resume();
  await sim.timeline.run(100);
  assert.equal(received, 300_000);
});

test("a connection attempt is abandoned when its process dies", async () => {
  const sim = new MachineFixture();
  const machine = sim.machine("a");
  const a = sim.boot(machine);
  const b = sim.boot(sim.machine("b"));
  let accepted = 0;
  let settled = 0;
  const { address } = await b.network.listen({ host: "b", port: 1 }, () => accepted++);
  a.network.connect(address, 1000).then(
    () => settled++,
    () => settled++,
  );
  machine.kill();
  await sim.timeline.run(5000);
  assert.deepEqual([accepted, settled], [0, 0]);
});

test("a blackholed connection silently drops all traffic, and a new connection still succeeds", async () => {
  const { sim, near, far, seen, a, listener } = await recordedPair();
  sim.network.blackhole("b", "a");
  near.write([bytes("lost")]);
  far.write([bytes("lost")]);
  near.destroy();
  await sim.timeline.run(60_000);
  assert.deepEqual(seen, ["near closed"]);
  const next = await sim.until(a.network.connect(listener.address, 1_000));
  assert.equal(next.remote, near.remote);
});
