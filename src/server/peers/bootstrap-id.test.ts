import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "./checksum.ts";
import { decodeHello, encodeHello, HandshakeReader } from "./handshake.ts";
import { text } from "./testing/member.ts";
import { startPair } from "./testing/world.ts";
import { FrameKind } from "./transport.ts";

test("a hello carries the bootstrap ID with and without addresses", () => {
  for (const addresses of [{}, { addresses: [{ host: "m1", port: 1 }] }]) {
    const ids = { clusterId: 1n, from: 2n, to: 3n, nonce: 4n, bootstrapId: 2n ** 64n - 1n };
    const hello = { oldestVersion: 1, newestVersion: 1, ...ids, ...addresses };
    const handshake = new HandshakeReader(crc32).push(encodeHello(hello, crc32));
    assert.ok(handshake.type === "complete");
    assert.deepEqual(decodeHello(handshake.body), hello);
  }
});

test("links stay up while members learn the same bootstrap ID", async () => {
  const w = await startPair();
  for (const member of [w.a, w.b]) {
    member.events.length = 0;
    member.transport.setBootstrapId(7n);
    await w.advance(5_000);
  }
  assert.deepEqual([...w.a.events, ...w.b.events, ...w.a.frames, ...w.b.frames], []);
  await w.close();
});

test("connected members that learn different bootstrap IDs exchange no further frames", async () => {
  const w = await startPair();
  w.a.transport.setBootstrapId(7n);
  await w.advance(100);
  w.b.transport.setBootstrapId(8n);
  const directions = [
    [w.a, w.b],
    [w.b, w.a],
  ] as const;
  for (const [from, to] of directions) {
    from.transport.send(to.id, 0, FrameKind.engine, text("vote"), false);
    from.transport.flush();
  }
  await w.advance(5_000);
  for (const [from, to] of directions) {
    assert.deepEqual(to.frames, []);
    assert.match(from.transport.link(to.id)?.lastError ?? "", /wrong cluster: bootstrap ID/);
  }
  await w.close();
});
