import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import type { Connection } from "../../environment.ts";
import { crc32 } from "./checksum.ts";
import { FRAME_HEADER_BYTES, frameHeader, PING } from "./frame.ts";
import { decodeHandshakeResponse, encodeHello, HandshakeReader, type Hello } from "./handshake.ts";
import { addressOf, peer, portOf, type TestMember, type TestMemberOptions, text } from "./testing/member.ts";
import { type TestEnvironment, World } from "./testing/world.ts";

// Tests one real member against raw clients that write protocol bytes directly.

type Fixture = World & { readonly member: TestMember; readonly clientEnvironment: TestEnvironment };

async function setUp(limits: TestMemberOptions["limits"] = {}): Promise<Fixture> {
  const w = new World();
  return Object.assign(w, {
    member: await w.start({ id: 1n, limits }),
    clientEnvironment: w.environmentAt(portOf(2n)),
  });
}

/** A raw connection to the member that records every byte it receives. */
class RawClient {
  readonly received: Uint8Array[] = [];
  closed = false;
  readonly #connection: Connection;

  constructor(connection: Connection) {
    this.#connection = connection;
    connection.onData((chunk) => this.received.push(chunk));
    connection.onClose(() => {
      this.closed = true;
    });
  }

  write(pieces: readonly Uint8Array[]): void {
    this.#connection.write(pieces);
  }

  stopReading(): void {
    this.#connection.pause();
  }
}

const hello: Hello = { oldestVersion: 1, newestVersion: 1, clusterId: 0xc1n, from: 2n, to: 1n, nonce: 99n };

async function dial(w: Fixture): Promise<RawClient> {
  const dialling = w.clientEnvironment.network.connect(addressOf(portOf(1n)), 1000);
  await w.advance(2);
  return new RawClient(await dialling);
}

async function handshake(w: Fixture, overrides: Partial<Hello> = {}): Promise<RawClient> {
  const connection = await dial(w);
  connection.write([encodeHello({ ...hello, ...overrides }, crc32)]);
  await w.advance(5);
  return connection;
}

function frame(sequence: number, value: string): Uint8Array {
  const pieces = text(value);
  return Buffer.concat([frameHeader(1, 7, sequence, pieces, pieces[0]?.length ?? 0, crc32), ...pieces]);
}

function texts(member: TestMember): string[] {
  return member.frames.map((received) => received.text);
}

suite("inbound connections", () => {
  test("a refused peer receives the reason, its frames are ignored, and its connection closes after the handshake timeout", async () => {
    const w = await setUp();
    const connection = await handshake(w, { oldestVersion: 5, newestVersion: 6 });
    const progress = new HandshakeReader(crc32).push(Buffer.concat(connection.received));
    assert.ok(progress.type === "complete");
    const response = decodeHandshakeResponse(progress.body);
    assert.match(response?.reason ?? "", /5 to 6 offered, 1 to 1 supported here; run compatible releases/);
    connection.write([frame(0, "ignored")]);
    await w.advance(100);
    assert.equal(connection.closed, false);
    await w.advance(3000);
    assert.equal(connection.closed, true);
    assert.deepEqual(w.member.frames, []);
    await w.member.transport.close();
  });

  test("a peer's second connection replaces the first, whose later frames are dropped", async () => {
    const w = await setUp();
    const first = await handshake(w);
    first.write([frame(0, "one")]);
    await w.advance(5);
    const second = await handshake(w);
    first.write([frame(1, "late")]);
    second.write([frame(0, "two")]);
    await w.advance(5);
    assert.deepEqual(texts(w.member), ["one", "two"]);
    assert.equal(first.closed, true);
    assert.equal(second.closed, false);
    await w.member.transport.close();
  });

  test("a frame in flight on the old connection is never delivered after a frame on the new one", async () => {
    const w = await setUp();
    const first = await handshake(w);
    // At three bytes per millisecond, the end of the frame is still in flight when the second connection is accepted.
    const link = w.faults.link("m2", "m1");
    link.bytesPerMs = 3;
    first.write([frame(0, "one").subarray(0, 5)]);
    first.write([frame(0, "one").subarray(5)]);
    link.bytesPerMs = Number.POSITIVE_INFINITY;
    const second = await dial(w);
    second.write([Buffer.concat([encodeHello(hello, crc32), frame(0, "two")])]);
    await w.advance(20);
    const arrived = texts(w.member);
    assert.equal(arrived.at(-1), "two");
    assert.ok(arrived.length === 1 || arrived[0] === "one");
    await w.member.transport.close();
  });

  const faults: readonly [string, Uint8Array, RegExp][] = [
    ["a damaged frame", damagedFrame(), /it sent frame 0 is damaged|damaged: its checksum/],
    ["a repeated frame", Buffer.concat([frame(0, "a"), frame(0, "a")]), /frame 0 when 1 was expected/],
    ["a gap", Buffer.concat([frame(0, "a"), frame(2, "c")]), /frame 2 when 1 was expected/],
    ["a frame above the limit", frame(0, "x".repeat(2001)), /a frame of 2001 bytes, above the limit of 2000/],
  ];
  for (const [description, bytes, reason] of faults) {
    test(`${description} closes the connection, and no later frame is delivered`, async () => {
      const w = await setUp({ maxFrameBytes: 2000 });
      const connection = await handshake(w);
      connection.write([bytes, frame(1, "after"), frame(3, "after")]);
      await w.advance(5);
      assert.ok(texts(w.member).every((value) => value === "a"));
      assert.equal(connection.closed, true);
      assert.ok(
        w.member.log.some((line) => line.startsWith("info member 2 from") && reason.test(line)),
        w.member.log.join("\n"),
      );
      // The peer can reconnect.
      const again = await handshake(w);
      again.write([frame(0, "again")]);
      await w.advance(5);
      assert.equal(texts(w.member).at(-1), "again");
      await w.member.transport.close();
    });
  }

  test("frames may follow the hello in the same chunk", async () => {
    const w = await setUp();
    const connection = await dial(w);
    connection.write([Buffer.concat([encodeHello(hello, crc32), frame(0, "early")])]);
    await w.advance(5);
    assert.deepEqual(texts(w.member), ["early"]);
    await w.member.transport.close();
  });

  test("a connection without a complete hello is closed after the handshake timeout", async () => {
    const w = await setUp();
    const idle = await dial(w);
    const slow = await dial(w);
    slow.write([encodeHello(hello, crc32).subarray(0, 20)]);
    await w.advance(2100);
    assert.equal(idle.closed, true);
    assert.equal(slow.closed, true);
    assert.ok(
      w.member.log.some((line) => /^info a connection from .* disconnected: the handshake timed out/.test(line)),
    );
    await w.member.transport.close();
  });

  test("an HTTP client on the peer port is disconnected and identified in the log", async () => {
    const w = await setUp();
    const client = await dial(w);
    client.write(text("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
    await w.advance(5);
    assert.equal(client.closed, true);
    assert.ok(w.member.log.some((line) => /it speaks HTTP: a client on the peer port\?/.test(line)));
    await w.member.transport.close();
  });

  test("at the limit on pending connections, the oldest idle connections are closed so that a peer can still connect", async () => {
    const w = await setUp({ maxPendingConnections: 3 });
    const idleClients = [];
    for (let i = 0; i < 5; i++) idleClients.push(await dial(w));
    const real = await handshake(w);
    await w.advance(5);
    assert.deepEqual(
      idleClients.map((client) => client.closed),
      [true, true, true, false, false],
    );
    real.write([frame(0, "in")]);
    await w.advance(5);
    assert.deepEqual(texts(w.member), ["in"]);
    await w.member.transport.close();
  });

  test("buffered pongs are bounded when a peer sends but never reads", async () => {
    const w = await setUp({ pingIntervalMs: 10 });
    const connection = await handshake(w);
    const acceptedEnd = w.network.ends.find((end) => !end.dialled)?.connection;
    assert.ok(acceptedEnd);
    connection.stopReading();
    w.faults.bufferBytes = 100;
    for (let i = 0; i < 500; i++) {
      connection.write([frameHeader(PING, 0, i, [], 0, crc32)]);
      await w.advance(10);
    }
    assert.equal(acceptedEnd.closed, false);
    const queued = acceptedEnd.write([]);
    assert.ok(queued > 0 && queued <= 66 * FRAME_HEADER_BYTES, `${queued} bytes`);
    await w.member.transport.close();
  });

  test("after arbitrary bytes before or after a valid handshake, the next peer is still served", async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom("bare", "magic", "greeted", "framed"),
        fc.array(fc.uint8Array({ maxLength: 100 }), { maxLength: 4 }),
        async (start, chunks) => {
          const w = await setUp();
          const connection = start === "greeted" || start === "framed" ? await handshake(w) : await dial(w);
          if (start === "magic") connection.write(text("QUORATE\0"));
          if (start === "framed") connection.write([frame(0, "x").subarray(0, FRAME_HEADER_BYTES)]);
          for (const chunk of chunks) {
            connection.write([chunk]);
            await w.advance(1);
          }
          await w.advance(5);
          const next = await handshake(w, { from: 3n });
          next.write([frame(0, "served")]);
          await w.advance(5);
          assert.equal(texts(w.member).at(-1), "served");
          await w.member.transport.close();
        },
      ),
      { numRuns: 60 },
    );
  });

  test("a dialling member reports a failed link when the handshake response is arbitrary bytes", async () => {
    await fc.assert(
      fc.property(fc.boolean(), fc.array(fc.uint8Array({ maxLength: 60 }), { maxLength: 4 }), async (magic, noise) => {
        const w = await setUp();
        await w.environmentAt(portOf(2n)).network.listen(addressOf(portOf(2n)), (connection) => {
          if (magic) connection.write(text("QUORATE\0"));
          connection.write(noise);
          connection.onData(() => undefined);
        });
        w.member.transport.setPeers([peer(2n)]);
        await w.advance(5000);
        assert.equal(w.member.transport.link(2n)?.connected, false);
        assert.ok(w.member.events.length > 0);
        await w.member.transport.close();
      }),
      { numRuns: 30 },
    );
  });
});

function damagedFrame(): Uint8Array {
  const bytes = frame(0, "abc");
  bytes[FRAME_HEADER_BYTES] = 0x7a;
  return bytes;
}
