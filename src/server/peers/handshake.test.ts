import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import { crc32 } from "./checksum.ts";
import {
  decodeHandshakeResponse,
  decodeHello,
  encodeHandshakeResponse,
  encodeHello,
  HandshakeCode,
  HandshakeReader,
  type HandshakeResponse,
  type Hello,
  respondToHello,
  validateResponse,
} from "./handshake.ts";

const local = { clusterId: 0xc1n, memberId: 2n, nonce: 0x22n };
const hello: Hello = { oldestVersion: 1, newestVersion: 1, clusterId: 0xc1n, from: 1n, to: 2n, nonce: 0x11n };

const uint64 = fc.bigInt({ min: 0n, max: (1n << 64n) - 1n });
const anyHello: fc.Arbitrary<Hello> = fc.record(
  {
    oldestVersion: fc.nat(0xffff),
    newestVersion: fc.nat(0xffff),
    clusterId: uint64,
    from: uint64,
    to: uint64,
    nonce: uint64,
  },
  { noNullPrototype: true },
);

function bodyOf(message: Uint8Array): Uint8Array {
  const progress = new HandshakeReader(crc32).push(message);
  assert.equal(progress.type, "complete");
  return progress.type === "complete" ? progress.body : new Uint8Array();
}

suite("handshake", () => {
  test("a hello round-trips with any chunk size, and the bytes after it are preserved", async () => {
    await fc.assert(
      fc.property(anyHello, fc.integer({ min: 1, max: 60 }), fc.uint8Array({ maxLength: 9 }), (sent, size, after) => {
        const stream = Buffer.concat([encodeHello(sent, crc32), after]);
        const reader = new HandshakeReader(crc32);
        for (let offset = 0; offset < stream.length; offset += size) {
          const progress = reader.push(stream.subarray(offset, offset + size));
          if (progress.type === "incomplete") continue;
          assert.equal(progress.type, "complete");
          if (progress.type !== "complete") return;
          assert.deepEqual(decodeHello(progress.body), sent);
          const left = Buffer.concat([progress.rest, stream.subarray(offset + size)]);
          assert.deepEqual([...left], [...after]);
          return;
        }
        assert.fail("the reader never reported a complete hello");
      }),
    );
  });

  test("a response round-trips, with a long reason truncated and control characters masked", () => {
    const response: HandshakeResponse = { ...local, code: 2, version: 0, reason: "wrong cluster: \u00e9" };
    assert.deepEqual(decodeHandshakeResponse(bodyOf(encodeHandshakeResponse(response, crc32))), response);
    const long = { ...response, reason: `\u001b[31m${"x".repeat(2000)}` };
    const read = decodeHandshakeResponse(bodyOf(encodeHandshakeResponse(long, crc32)));
    assert.equal(read?.reason.length, 512);
    assert.ok(read?.reason.startsWith("?[31mx"));
  });

  test("unknown trailing fields in a hello are ignored, and truncated messages are rejected", () => {
    const longer = Buffer.concat([bodyOf(encodeHello(hello, crc32)), Buffer.from("later")]);
    assert.deepEqual(decodeHello(longer), hello);
    assert.equal(decodeHello(longer.subarray(0, 35)), null);
    assert.equal(decodeHandshakeResponse(new Uint8Array(27)), null);
  });

  test("a hello from the same cluster that is addressed to this member is accepted", () => {
    assert.deepEqual(respondToHello(hello, local), { ...local, code: HandshakeCode.accepted, version: 1, reason: "" });
    // A newer peer that still supports our version.
    assert.equal(respondToHello({ ...hello, newestVersion: 9 }, local).version, 1);
  });

  const refused: readonly [string, Partial<Hello>, HandshakeCode, RegExp][] = [
    [
      "offers only newer protocol versions",
      { oldestVersion: 2, newestVersion: 3 },
      HandshakeCode.wrongVersion,
      /2 to 3 offered, 1 to 1/,
    ],
    [
      "offers no valid protocol version",
      { oldestVersion: 0, newestVersion: 0 },
      HandshakeCode.wrongVersion,
      /0 to 0 offered/,
    ],
    [
      "names another cluster",
      { clusterId: 0xabcn },
      HandshakeCode.wrongCluster,
      /wrong cluster: abc requested, this is c1/,
    ],
    [
      "is addressed to another member",
      { to: 3n },
      HandshakeCode.wrongMember,
      /wrong member: 3 requested, 2 listens here/,
    ],
    ["comes from this process", { from: 2n, nonce: 0x22n }, HandshakeCode.sameMember, /connected to itself/],
    [
      "comes from another process with this member's ID",
      { from: 2n },
      HandshakeCode.sameMember,
      /another process has the same member ID/,
    ],
    ["comes from member ID 0", { from: 0n }, HandshakeCode.sameMember, /0 cannot connect here/],
  ];
  for (const [description, difference, code, reason] of refused) {
    test(`a hello that ${description} is refused with a reason`, () => {
      const response = respondToHello({ ...hello, ...difference }, local);
      assert.equal(response.code, code);
      assert.match(response.reason, reason);
      assert.match(validateResponse(response, { clusterId: 0xc1n, memberId: 1n, nonce: 0x11n }, 2n) ?? "", reason);
    });
  }

  test("a response with the wrong cluster, member, version or code is rejected", () => {
    const dialler = { clusterId: 0xc1n, memberId: 1n, nonce: 0x11n };
    const accepted: HandshakeResponse = { ...local, code: 0, version: 1, reason: "" };
    assert.equal(validateResponse(accepted, dialler, 2n), null);
    assert.match(validateResponse({ ...accepted, clusterId: 5n }, dialler, 2n) ?? "", /cluster 5/);
    assert.match(validateResponse({ ...accepted, memberId: 0x1fn }, dialler, 2n) ?? "", /member 1f/);
    assert.match(validateResponse({ ...accepted, version: 2 }, dialler, 2n) ?? "", /version 2, which was not offered/);
    assert.match(validateResponse({ ...accepted, code: 99 }, dialler, 2n) ?? "", /code 99/);
  });

  const foreign: readonly [string, Uint8Array, RegExp][] = [
    ["HTTP", Buffer.from("GET / HTTP/1.1\r\n"), /it speaks HTTP: a client on the peer port/],
    ["HTTP/2", Buffer.from("PRI * HTTP/2.0\r\n"), /it speaks HTTP/],
    ["TLS", Buffer.from([0x16, 3, 1, 0, 5]), /it speaks TLS/],
    ["noise", Buffer.from([1, 2, 0xff]), /it begins with 01 02 ff/],
  ];
  for (const [protocol, bytes, problem] of foreign) {
    test(`${protocol} on the peer port is identified in the error`, () => {
      const progress = new HandshakeReader(crc32).push(bytes);
      assert.equal(progress.type, "foreign");
      if (progress.type === "foreign") assert.match(progress.problem, problem);
    });
  }

  test("corrupt bytes and an oversized length are detected", () => {
    const good = encodeHello(hello, crc32);
    for (let offset = 10; offset < good.length; offset++) {
      const damaged = Uint8Array.from(good);
      damaged[offset] = (damaged[offset] ?? 0) ^ 0x10;
      assert.equal(new HandshakeReader(crc32).push(damaged).type, "foreign", `byte ${offset}`);
    }
    const huge = Uint8Array.from(good);
    huge[9] = 0xff;
    const progress = new HandshakeReader(crc32).push(huge);
    assert.ok(
      progress.type === "foreign" && /its handshake has an invalid length of 65317 bytes/.test(progress.problem),
    );
  });

  test("parsing arbitrary bytes does not throw", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), fc.boolean(), (noise, withMagic) => {
        const bytes = withMagic ? Buffer.concat([Buffer.from("QUORATE\0"), noise]) : noise;
        new HandshakeReader(crc32).push(bytes);
      }),
    );
  });
});
