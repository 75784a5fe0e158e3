/**
 * Tests pairs of members in which only one lists the other: dial-back, notification of removal, and identity checks.
 */
import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import type { Address, Logger, MemberId } from "../../environment.ts";
import { VirtualMachine } from "../../simulator/virtual/machine.ts";
import { VirtualNetwork } from "../../simulator/virtual/network.ts";
import { settle } from "../../simulator/virtual/testing/settle.ts";
import { Timeline } from "../../simulator/virtual/timeline.ts";
import { SeededRandom } from "../consensus/random.ts";
import { crc32 } from "./checksum.ts";
import { encodeHandshakeResponse, HandshakeCode, type HandshakeResponse, reportsRemoval } from "./handshake.ts";
import type { TransportLimits } from "./limits.ts";
import { createTransport, type PeerTransport } from "./links.ts";
import { FrameKind, type Peer } from "./transport.ts";

const CLUSTER = 0xc1n;

interface Member {
  readonly id: MemberId;
  readonly transport: PeerTransport;
  readonly machine: VirtualMachine;
  readonly frames: string[];
  /** The recorded events in order, such as "up 2", "lost 2: reason" and "removed by 2". */
  readonly events: string[];
  readonly warnings: string[];
}

interface MemberOptions {
  readonly id: MemberId;
  /** Default: "m" followed by the member ID. */
  readonly host?: string;
  /** Default: the listen address. */
  readonly advertised?: readonly Address[];
  readonly others?: readonly Address[];
  readonly removed?: ReadonlySet<MemberId>;
  readonly limits?: Partial<TransportLimits>;
}

class TestNetwork {
  readonly timeline = new Timeline(settle);
  readonly #random = new SeededRandom(7);
  readonly network = new VirtualNetwork({ timeline: this.timeline, random: new SeededRandom(8) });

  machine(name: string, logger: Logger): ReturnType<VirtualMachine["boot"]> & { machine: VirtualMachine } {
    const { timeline, network } = this;
    const random = new SeededRandom(this.#random.uint32());
    const machine = new VirtualMachine({ name, host: name, timeline, network, random });
    return { ...machine.boot(logger), machine };
  }

  async start({
    id,
    host = `m${id}`,
    advertised,
    others = [],
    removed = new Set(),
    limits = {},
  }: MemberOptions): Promise<Member> {
    const frames: string[] = [];
    const events: string[] = [];
    const warnings: string[] = [];
    const warn = (_fields: unknown, message: string): void => void warnings.push(message);
    const { environment, machine } = this.machine(host, { debug() {}, info() {}, warn, error: warn });
    const transport = await createTransport({
      environment,
      identity: { clusterId: CLUSTER, memberId: id },
      listenAddresses: [addressOf(host)],
      advertisedAddresses: advertised ?? [addressOf(host)],
      otherAddresses: others,
      isRemoved: (peer) => removed.has(peer),
      limits,
      events: {
        frame: (from, _group, _kind, payload) => frames.push(`${from}: ${new TextDecoder().decode(payload)}`),
        linkUp: (peer) => events.push(`up ${peer}`),
        linkLost: (peer, { message }) => events.push(`lost ${peer}: ${message}`),
        removed: (by) => events.push(`removed by ${by}`),
      },
    });
    return { id, transport, machine, frames, events, warnings };
  }

  /** Starts a fake peer on its own machine that sends the same handshake response to every caller. */
  async startFakePeer(host: string, response: HandshakeResponse): Promise<void> {
    const { environment } = this.machine(host, { debug() {}, info() {}, warn() {}, error() {} });
    await environment.network.listen(addressOf(host), (connection) => {
      connection.onData(() => connection.write([encodeHandshakeResponse(response, crc32)]));
    });
  }

  async advance(ms: number): Promise<void> {
    await this.timeline.run(ms);
  }
}

function addressOf(host: string): Address {
  return { host, port: 2380 };
}

function peer(id: MemberId, host = `m${id}`): Peer {
  return { id, addresses: [addressOf(host)] };
}

function send(from: Member, to: MemberId, text: string): boolean {
  const sent = from.transport.send(to, 0, FrameKind.engine, [new TextEncoder().encode(text)], false);
  from.transport.flush();
  return sent;
}

/** Starts a new leader and a member that was offline. The leader lists the member, whose own member list is empty. */
async function leaderAndAbsent(
  overrides: Partial<MemberOptions> = {},
): Promise<{ net: TestNetwork; leader: Member; absent: Member }> {
  const net = new TestNetwork();
  const leader = await net.start({ id: 1n, ...overrides });
  const absent = await net.start({ id: 2n });
  leader.transport.setPeers([peer(2n)]);
  await net.advance(50);
  assert.deepEqual(leader.events, ["up 2"]);
  return { net, leader, absent };
}

suite("a connected peer that is not in the member list", () => {
  test("is dialled back at its advertised address, so that frames flow both ways", async () => {
    const { net, leader, absent } = await leaderAndAbsent();
    assert.deepEqual(absent.events, ["up 1"]);
    assert.equal(send(leader, 2n, "append"), true);
    assert.equal(send(absent, 1n, "yes"), true);
    await net.advance(10);
    assert.deepEqual([leader.frames, absent.frames], [["2: yes"], ["1: append"]]);
    await net.advance(30_000);
    assert.deepEqual([leader.events, absent.events], [["up 2"], ["up 1"]], "both links stay up");
  });

  test("loses its dial-back link, with a linkLost event, when it disconnects", async () => {
    const { net, leader, absent } = await leaderAndAbsent();
    leader.transport.setPeers([]);
    await net.advance(50);
    assert.equal(absent.transport.link(1n), null);
    assert.equal(absent.transport.traffic(1n), null);
    assert.equal(send(absent, 1n, "?"), false);
    const lost = "lost 1: member 1: link lost: it is not in the member list and has no inbound connection";
    assert.deepEqual(absent.events, ["up 1", lost]);
    leader.transport.setPeers([peer(2n)]);
    await net.advance(50);
    assert.deepEqual(absent.events, ["up 1", lost, "up 1"]);
  });

  test("is no longer dialled after it crashes", async () => {
    const { net, leader, absent } = await leaderAndAbsent();
    leader.machine.crash();
    await net.advance(10_000);
    assert.equal(absent.transport.link(1n), null);
    assert.match(absent.events[1] ?? "", /^lost 1: /);
    const { length } = absent.events;
    await net.advance(10_000);
    assert.equal(absent.events.length, length, "there are no further attempts");
  });

  test("keeps its link when it is added to the member list and removed again", async () => {
    const { net, absent } = await leaderAndAbsent();
    absent.transport.setPeers([peer(1n)]);
    await net.advance(5_000);
    absent.transport.setPeers([peer(3n)]);
    await net.advance(50);
    const leaderEvents = (): string[] => absent.events.filter((event) => / 1\b/.test(event));
    assert.deepEqual(leaderEvents(), ["up 1"]);
    assert.equal(send(absent, 1n, "still here"), true);
  });

  test("exchanges frames in both directions if it stops listing a member just as that member starts listing it", async () => {
    const { net, leader, absent } = await leaderAndAbsent();
    absent.transport.setPeers([peer(1n)]);
    leader.transport.setPeers([]);
    await net.advance(200);
    assert.equal(send(absent, 1n, "question"), true);
    assert.equal(send(leader, 2n, "answer"), true);
    await net.advance(10);
    assert.deepEqual([leader.frames, absent.frames], [["2: question"], ["1: answer"]]);
  });

  test("eventually has links in both directions if either member lists the other, and none otherwise", async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat(), { minLength: 1, maxLength: 12 }), async (draws) => {
        const net = new TestNetwork();
        const ids = [1n, 2n, 3n];
        const members = new Map<MemberId, Member>();
        const listed = new Map<MemberId, readonly MemberId[]>();
        for (const id of ids) members.set(id, await net.start({ id }));
        for (const draw of draws) {
          const id = ids[draw % 3] ?? 0n;
          const others = ids.filter((other, bit) => other !== id && (draw >> (2 + bit)) % 2 === 1);
          listed.set(id, others);
          members.get(id)?.transport.setPeers(others.map((other) => peer(other)));
          if ((draw >> 5) % 4 === 0) net.network.reset("m1", "m2");
          await net.advance((draw >> 7) % 300);
        }
        await net.advance(8_000);
        const lists = (member: MemberId, other: MemberId): boolean => listed.get(member)?.includes(other) === true;
        for (const [id, { transport }] of members) {
          for (const other of ids) {
            if (other === id) continue;
            const wanted = lists(id, other) || lists(other, id) ? true : undefined;
            assert.equal(
              transport.link(other)?.connected,
              wanted,
              `the link from ${id} to ${other} exists only if one of them lists the other`,
            );
          }
        }
      }),
      { numRuns: 100 },
    );
  });

  test("can send frames but is not dialled back if it advertises no address", async () => {
    const { net, leader, absent } = await leaderAndAbsent({ advertised: [] });
    assert.equal(send(leader, 2n, "append"), true);
    await net.advance(10);
    assert.deepEqual(absent.frames, ["1: append"]);
    assert.deepEqual(absent.events, []);
    assert.equal(absent.transport.link(1n), null);
  });

  test("gets no link if a different member listens at its advertised address", async () => {
    const net = new TestNetwork();
    const other = await net.start({ id: 3n });
    const liar = await net.start({ id: 1n, advertised: [addressOf("m3")] });
    const member = await net.start({ id: 2n });
    liar.transport.setPeers([peer(2n)]);
    await net.advance(5_000);
    assert.equal(member.transport.link(1n)?.connected, false);
    assert.match(
      member.transport.link(1n)?.lastError ?? "",
      /no link with m3:2380: wrong member: 1 requested, 3 listens/,
    );
    assert.equal(send(member, 1n, "secret"), false);
    assert.deepEqual(other.frames, []);
    assert.equal(member.warnings.length, 1, "the failure is logged once");
  });

  test("is refused and not dialled back when maxUnknownPeers is reached", async () => {
    const net = new TestNetwork();
    const member = await net.start({ id: 9n, limits: { maxUnknownPeers: 2 } });
    const unlistedPeers = [];
    for (const id of [1n, 2n, 3n]) {
      const unlisted = await net.start({ id });
      unlisted.transport.setPeers([peer(9n)]);
      unlistedPeers.push(unlisted);
      await net.advance(50);
    }
    assert.deepEqual(member.events, ["up 1", "up 2"]);
    assert.match(
      unlistedPeers[2]?.events[0] ?? "",
      /3 is not in the member list, and 2 such members are connected already/,
    );
    member.transport.setPeers([peer(1n)]);
    await net.advance(2_000);
    assert.equal(member.events.at(-1), "up 3", "listed peers do not count towards the limit");
  });
});

suite("a peer that moved", () => {
  /**
   * Starts two members. Member 2 lists member 1, the leader, at its old address, and member 1 lists member 2 at the
   * correct one.
   */
  async function startWithMovedLeader(): Promise<{ net: TestNetwork; leader: Member; absent: Member }> {
    const net = new TestNetwork();
    const absent = await net.start({ id: 2n });
    net.network.host("old");
    absent.transport.setPeers([peer(1n, "old")]);
    await net.advance(3_000);
    assert.equal(absent.transport.link(1n)?.connected, false);
    const leader = await net.start({ id: 1n, host: "new" });
    leader.transport.setPeers([peer(2n)]);
    await net.advance(4_000);
    return { net, leader, absent };
  }

  test("is reached at its advertised address, even if setPeers keeps listing stale addresses", async () => {
    const { net, leader, absent } = await startWithMovedLeader();
    assert.equal(absent.events.at(-1), "up 1");
    const { length } = absent.events;
    absent.transport.setPeers([peer(1n, "old")]);
    absent.transport.setPeers([peer(1n, "between")]);
    await net.advance(1_000);
    assert.equal(send(absent, 1n, "found"), true);
    await net.advance(10);
    assert.deepEqual(leader.frames, ["2: found"]);
    assert.equal(absent.events.length, length, "the link stayed up");
  });

  test("is reached through otherAddresses when both members changed address, and an unmoved third member logs no warning", async () => {
    const net = new TestNetwork();
    const stayed = await net.start({ id: 3n });
    const one = await net.start({ id: 1n, host: "new1", others: [addressOf("new2"), addressOf("m3")] });
    const two = await net.start({ id: 2n, host: "new2" });
    one.transport.setPeers([peer(2n, "old2"), peer(3n)]);
    two.transport.setPeers([peer(1n, "old1"), peer(3n)]);
    await net.advance(5_000);
    for (const { transport } of [one, two]) {
      for (const id of [1n, 2n, 3n]) assert.notEqual(transport.link(id)?.connected, false);
    }
    assert.deepEqual(stayed.warnings, []);
  });

  test("is dialled at both its listed and its advertised address, with one warning for each", async () => {
    const { net, leader, absent } = await startWithMovedLeader();
    leader.machine.crash();
    absent.warnings.length = 0;
    await net.advance(60_000);
    const failures = absent.warnings.filter((line) => line.includes("cannot connect"));
    const hosts = new Set(failures.map((line) => /to (\w+):/.exec(line)?.[1]));
    assert.deepEqual([failures.length, hosts], [2, new Set(["old", "new"])]);
  });
});

suite("a removed member", () => {
  test("is notified of its removal on every connection attempt", async () => {
    const net = new TestNetwork();
    const member = await net.start({ id: 1n, removed: new Set([2n]) });
    const removed = await net.start({ id: 2n });
    removed.transport.setPeers([peer(1n)]);
    await net.advance(20);
    const [lost, notice] = removed.events;
    assert.match(lost ?? "", /^lost 1: .* 2 was removed from the cluster permanently: add a new member to replace it$/);
    assert.equal(notice, "removed by 1");
    assert.equal(send(removed, 1n, "vote for me"), false);
    await net.advance(3_000);
    assert.ok(removed.events.filter((event) => event === "removed by 1").length > 1);
    assert.deepEqual([member.events, member.frames], [[], []]);
  });

  test("keeps its link while it is still listed, and is notified of its removal once the other member stops listing it", async () => {
    const net = new TestNetwork();
    const removedIds = new Set<MemberId>();
    const member = await net.start({ id: 1n, removed: removedIds });
    const removed = await net.start({ id: 2n });
    member.transport.setPeers([peer(2n)]);
    removed.transport.setPeers([peer(1n)]);
    await net.advance(50);
    removedIds.add(2n);
    // The removed member stays listed for a while, so that it receives the log entry that removes it.
    member.transport.setPeers([peer(2n)]);
    await net.advance(4_000);
    assert.deepEqual(removed.events, ["up 1"]);
    assert.equal(send(removed, 1n, "acknowledged"), true);
    await net.advance(10);
    assert.deepEqual(member.frames, ["2: acknowledged"]);
    member.transport.setPeers([]);
    await net.advance(100);
    assert.equal(removed.events.at(-1), "removed by 1");
    assert.equal(member.transport.link(2n), null);
  });

  const local = { clusterId: CLUSTER, memberId: 2n, nonce: 5n };
  const removalResponse: HandshakeResponse = {
    clusterId: CLUSTER,
    memberId: 1n,
    nonce: 6n,
    code: HandshakeCode.removed,
    version: 0,
    reason: "",
  };
  const ignoredResponses: readonly [string, Partial<HandshakeResponse>][] = [
    ["a removal notice from an unexpected member", { memberId: 3n }],
    ["a removal notice from another cluster", { clusterId: 0xc2n }],
    ["a refusal for another reason", { code: HandshakeCode.tooManyUnknown }],
    ["a refusal with an unknown code", { code: 99 }],
  ];
  for (const [description, overrides] of ignoredResponses) {
    test(`emits no removed event for ${description}`, async () => {
      const net = new TestNetwork();
      await net.startFakePeer("m1", { ...removalResponse, ...overrides });
      const member = await net.start({ id: 2n });
      member.transport.setPeers([peer(1n)]);
      await net.advance(5_000);
      assert.match(member.events[0] ?? "", /^lost 1: /);
      assert.deepEqual(
        member.events.filter((event) => event.startsWith("removed")),
        [],
      );
      assert.equal(reportsRemoval({ ...removalResponse, ...overrides }, local, 1n), false);
    });
  }

  test("emits a removed event for a removal notice from the expected member", async () => {
    const net = new TestNetwork();
    await net.startFakePeer("m1", removalResponse);
    const member = await net.start({ id: 2n });
    member.transport.setPeers([peer(1n)]);
    await net.advance(20);
    assert.equal(member.events[1], "removed by 1");
    assert.equal(reportsRemoval(removalResponse, local, 1n), true);
  });
});
