import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import type { Address } from "../../environment.ts";
import { decodeAddresses, encodeAddresses, MAX_ADDRESSES } from "./address-list.ts";
import { crc32 } from "./checksum.ts";
import { decodeHello, encodeHello, HandshakeReader, type Hello } from "./handshake.ts";

const anyAddress: fc.Arbitrary<Address> = fc.record(
  {
    host: fc.oneof(
      fc.domain().map((name) => name.toLowerCase()),
      fc.ipV4().filter((ip) => ip !== "0.0.0.0"),
      fc.ipV6().filter((ip) => !/^[0:.]+$/.test(ip)),
    ),
    port: fc.integer({ min: 1, max: 65_535 }),
  },
  { noNullPrototype: true },
);
const maxBytes = 1_000;
const hello: Hello = { oldestVersion: 1, newestVersion: 1, clusterId: 0xc1n, from: 1n, to: 2n, nonce: 0x11n };

function addressOf(host: string, port = 2380): Address {
  return { host, port };
}

function bodyOf(handshake: Uint8Array): Uint8Array {
  const progress = new HandshakeReader(crc32).push(handshake);
  assert.ok(progress.type === "complete");
  return progress.body;
}

suite("addresses in a hello", () => {
  test("round-trip, ignoring trailing bytes from a later version", async () => {
    await fc.assert(
      fc.property(
        fc.array(anyAddress, { minLength: 1, maxLength: 3 }),
        fc.uint8Array({ maxLength: 9 }),
        (addresses, trailing) => {
          assert.deepEqual(decodeAddresses(Buffer.concat([encodeAddresses(addresses, maxBytes), trailing])), addresses);
        },
      ),
    );
  });

  test("are omitted if they cannot be dialled", () => {
    const useless = [
      addressOf("0.0.0.0"),
      addressOf("::"),
      addressOf(""),
      addressOf("a b"),
      addressOf("h\u00f6st"),
      addressOf("x", 0),
      addressOf("x", 65_536),
    ];
    assert.equal(encodeAddresses(useless, maxBytes).length, 0);
    assert.deepEqual(decodeAddresses(encodeAddresses([...useless, addressOf("m1")], maxBytes)), [addressOf("m1")]);
  });

  test("are limited in number and size when encoded", () => {
    const many = Array.from({ length: 20 }, (_, i) => addressOf(`m${i}`));
    assert.deepEqual(decodeAddresses(encodeAddresses(many, maxBytes)), many.slice(0, MAX_ADDRESSES));
    const long = Array.from({ length: MAX_ADDRESSES }, (_, i) => addressOf(`${i}${"x".repeat(252)}`));
    const bytes = encodeHello({ ...hello, addresses: long }, crc32);
    assert.deepEqual(
      decodeHello(bodyOf(bytes))?.addresses,
      long.slice(0, 3),
      "the addresses are limited so that the hello fits in the 1024 bytes that older versions accept",
    );
  });

  test("are validated when decoded", () => {
    const raw = (count: number, ...hosts: [number, string][]): Uint8Array => {
      const pieces = hosts.map(([port, host]) => [port & 0xff, port >> 8, host.length, ...Buffer.from(host, "latin1")]);
      return Uint8Array.from([count, ...pieces.flat()]);
    };
    const good: [number, string] = [2380, "m1"];
    assert.deepEqual(decodeAddresses(raw(1, good)), [addressOf("m1")]);
    assert.deepEqual(
      decodeAddresses(raw(9, ...Array.from({ length: 9 }, () => good))),
      [],
      "a list with too many addresses is ignored",
    );
    assert.deepEqual(
      decodeAddresses(raw(2, good)),
      [],
      "a list with fewer addresses than its count field specifies is ignored",
    );
    assert.deepEqual(decodeAddresses(raw(1, good).subarray(0, 5)), [], "a truncated list is ignored");
    const bad: [number, string][] = [
      [0, "m1"],
      [1, ""],
      [1, "0.0.0.0"],
      [1, "a b"],
      [1, "\u001b[31m"],
      [1, "m/1"],
    ];
    assert.deepEqual(
      decodeAddresses(raw(7, ...bad, good)),
      [addressOf("m1")],
      "invalid addresses are skipped, and the valid address is kept",
    );
  });

  test("decoding arbitrary bytes does not throw", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (noise) => {
        for (const { host, port } of decodeAddresses(noise)) {
          assert.match(host, /^[\w.:%-]{1,253}$/);
          assert.ok(port > 0 && port < 65_536);
        }
      }),
    );
  });

  test("are optional, and are appended after the fields that an older version reads", () => {
    const bare = bodyOf(encodeHello(hello, crc32));
    const withAddresses = bodyOf(encodeHello({ ...hello, addresses: [addressOf("m1")] }, crc32));
    assert.deepEqual(withAddresses.subarray(0, bare.length), bare);
    assert.deepEqual(decodeHello(bare), hello);
    assert.deepEqual(
      decodeHello(bare.subarray(0, 36)),
      hello,
      "a hello from an older version without address support is decoded",
    );
    assert.deepEqual(decodeHello(withAddresses), { ...hello, addresses: [addressOf("m1")] });
    const back = { ...hello, isDialBack: true, addresses: [addressOf("m1")] };
    assert.deepEqual(decodeHello(bodyOf(encodeHello(back, crc32))), back);
  });
});
