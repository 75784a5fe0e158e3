/** Checks DNS responses against the RFCs, and that malformed packets do not crash the process. */
import assert from "node:assert/strict";
import { Socket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { Server } from "node:net";
import { test } from "node:test";
import dnsPacket, { type Packet, type Resource } from "dns-packet";
import * as fc from "fast-check";
import { reply } from "../../src/client/discovery/dns/reply.ts";
import { serveDns } from "../../src/client/discovery/dns/serve-dns.ts";
import { decodeRecord, type Instance } from "../../src/client/discovery/registry/instance.ts";
import { eventually } from "../support/eventually.ts";
import { realServices } from "./real-time.ts";

const OPT: Resource = { name: ".", type: "OPT", udpPayloadSize: 4096 };

function instance(address: string): Instance {
  // The record omits weight, tags and metadata, as a record from another client may.
  const record = decodeRecord(JSON.stringify({ address, port: 80, state: "up", reason: "" }));
  assert.ok(record !== null);
  return { ...record, service: "api.EU", id: address, lease: 1n, fence: 1n };
}

const addresses = ["10.0.0.7", "10.0.0.8:80", "[::1]", "a;b", "300.1.1.1", "01.1.1.1", "1::2::3", ".", "a\0b"];
const content = { revision: 1, services: new Map([["api.EU", addresses.map(instance)]]) };

function query(name: string, type: string, more: Packet = {}): Buffer {
  return dnsPacket.encode({ id: 7, type: "query", questions: [{ name, type }], ...more });
}

function respond(bytes: Buffer): Buffer {
  return reply(bytes, "udp", content, { domain: "quorate", ttlSeconds: 1 }, () => 0) ?? assert.fail("no response");
}

function sendQuery(name: string, type: string, more: Packet = {}): Packet {
  return dnsPacket.decode(respond(query(name, type, more)));
}

test("a name that has only subdomains returns NOERROR instead of NXDOMAIN", () => {
  for (const name of ["eu.service", "eu._tcp", "_tcp", "ns"]) {
    const { rcode, answers, authorities } = sendQuery(`${name}.quorate`, "A");
    assert.deepEqual([rcode, answers, authorities?.[0]?.type], ["NOERROR", [], "SOA"], name);
  }
  for (const name of ["u.service", "api.service", "_eu._tcp", "api.eu._tcp", "x.ns", "x.0a000007.addr"]) {
    assert.equal(sendQuery(`${name}.quorate`, "A").rcode, "NXDOMAIN", name);
  }
});

test("SRV works for a dotted service name, and skips malformed addresses", () => {
  assert.deepEqual(
    sendQuery("_api.eu._tcp.quorate", "SRV").answers?.map(({ data }) => data),
    [`${"0".repeat(31)}1`, "0a000007"].map((label) => ({
      priority: 0,
      weight: 60,
      port: 80,
      target: `${label}.addr.quorate`,
    })),
  );
});

test("unsupported EDNS versions, duplicate OPT records, unsupported opcodes and zone transfers get the correct response codes", () => {
  const { answers, additionals: [opt] = [] } = sendQuery("quorate", "SOA", {
    additionals: [{ ...OPT, ednsVersion: 1 }],
  });
  assert.deepEqual([answers, opt?.extendedRcode, opt?.ednsVersion], [[], 1, 0]);
  assert.equal(sendQuery("quorate", "SOA", { additionals: [OPT, OPT] }).rcode, "FORMERR");
  assert.equal(
    sendQuery("quorate", "SOA", { additionals: [{ ...OPT, flags: 0xffff }] }).additionals?.[0]?.flags,
    0x8000,
  );
  const { opcode, rcode } = sendQuery("quorate", "SOA", { flags: 2 << 11 });
  assert.deepEqual([opcode, rcode], ["STATUS", "NOTIMP"]);
  assert.equal(sendQuery("quorate", "AXFR").rcode, "REFUSED");
  const questions = Array.from({ length: 500 }, () => ({ name: "quorate", type: "A" }));
  assert.equal(respond(query("", "", { questions })).length, 12);
});

test("a response repeats the DNS question byte for byte, even if a label contains dots, a newline or non-ASCII bytes", () => {
  for (const label of ["api.eu", "\xff".repeat(63), "a\n", "."]) {
    const bytes = query(`${"x".repeat(label.length)}.service.quorate`, "A");
    bytes.write(label, 13, "latin1");
    const response = respond(bytes);
    assert.deepEqual(response.subarray(12, bytes.length), bytes.subarray(12));
    assert.equal(dnsPacket.decode(response).rcode, "NXDOMAIN");
  }
});

test("a query with random byte changes after its first three bytes gets a well-formed response", async () => {
  const valid = query("api.eu.service.quorate", "ANY", { additionals: [OPT] });
  const changes = fc.array(fc.tuple(fc.integer({ min: 3, max: valid.length - 1 }), fc.nat(255)), { maxLength: 4 });
  await fc.assert(
    fc.property(changes, fc.uint8Array(), (changed, tail) => {
      const bytes = Buffer.concat([valid, tail]);
      for (const [offset, byte] of changed) bytes[offset] = byte;
      assert.equal(dnsPacket.decode(respond(bytes)).id, 7);
    }),
    { numRuns: 5_000 },
  );
});

test("the server still responds after a datagram from source port 0, and after errors on its UDP and TCP sockets", async (t) => {
  const bind = t.mock.method(Socket.prototype, "bind");
  const listen = t.mock.method(Server.prototype, "listen");
  await using dns = await serveDns(realServices());
  const udp = bind.mock.calls.at(-1)?.this;
  const tcp = listen.mock.calls.at(-1)?.this;
  assert.ok(udp instanceof Socket && tcp instanceof Server);
  // Only a raw socket can send from port 0, so the datagram's arrival is mocked.
  udp.emit("message", query("quorate", "SOA"), { address: "127.0.0.1", family: "IPv4", port: 0 });
  udp.emit("error", new Error("ENOBUFS"));
  tcp.emit("error", new Error("EMFILE"));
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dns.address.port}`]);
  await eventually(
    "the server responds",
    async () => assert.deepEqual(await resolver.resolve4("ns.quorate"), ["127.0.0.1"]),
    {
      withinMs: 60_000,
    },
  );
});

test("a domain that DNS cannot encode is rejected", async () => {
  for (const domain of ["a".repeat(64), "abc.".repeat(60)]) {
    await assert.rejects(serveDns(realServices(), { domain }), { code: "INVALID_ARGUMENT", message: /too long/ });
  }
});

test("misspelled options and wrong arguments are rejected", async () => {
  await assert.rejects(serveDns(realServices(), { ttl: 5 } as never), { message: /use ttlSeconds/ });
  await assert.rejects(serveDns(realServices(), { port: 70_000 }), { code: "INVALID_ARGUMENT", message: /70000/ });
  await assert.rejects(serveDns({} as never), { code: "INVALID_ARGUMENT", message: /q\.services/ });
});
