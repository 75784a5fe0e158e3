import assert from "node:assert/strict";
import { describe, type TestContext, test } from "node:test";
import { logOf } from "../../../shared/arguments/warning.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { Dialler } from "../channel.ts";
import type { RemoteStoreOptions } from "./options.ts";
import type { RemoteStore } from "./remote-store.ts";
import { AddressedMember } from "./testing/addressed-member.ts";
import { errorResponse } from "./testing/scripted-member.ts";
import { putRequest, StoreFixture } from "./testing/store-fixture.ts";

const GET = rangeRequest("a");
const user = { name: "app", password: "secret" };

class Cluster extends StoreFixture {
  readonly a = new AddressedMember(1, this.clock);
  readonly b = new AddressedMember(2, this.clock);
  readonly c = new AddressedMember(3, this.clock);
  readonly all = [this.a, this.b, this.c];
  listed = this.all.map(({ memberId, endpoint }) => ({
    ID: memberId,
    name: endpoint,
    clientURLs: [endpoint],
    isLearner: false,
  }));
  /** What each advertised URL leads to. Other URLs are refused, as `http://` is for a client with TLS. */
  readonly diallers = new Map<string, Dialler>(this.all.map((member) => [member.endpoint, member]));
  readonly warnings: string[] = [];
  token = "first";

  constructor(t: TestContext, seed?: number) {
    super(seed);
    for (const method of ["warn", "warnOnce"] as const)
      t.mock.method(logOf(this.clock), method, (message: string) => void this.warnings.push(message));
    for (const member of this.all) {
      member
        .on(methods.authenticate, () => ({ token: this.token }))
        .on(methods.range, () => this.#respond(member, { result: { kvs: [] } }))
        .on(methods.memberList, (_, { metadata }) => {
          if ((metadata["authorization"] ?? this.token) !== this.token)
            throw errorResponse(etcdErrors.invalidAuthToken());
          return this.#respond(member, { members: this.listed });
        });
    }
  }

  #respond(member: AddressedMember, response: object): object {
    if (member.leader === 0n) throw errorResponse(etcdErrors.noLeader());
    return { header: member.header(), ...response };
  }

  /** Returns a store that has had time to read the member list. */
  async follower(given = [this.a], options: Partial<RemoteStoreOptions> = {}): Promise<RemoteStore> {
    const diallerFor = (url: string): Dialler => {
      const dialler = this.diallers.get(url);
      if (dialler === undefined) throw new Error(`${url} is not encrypted`);
      return { ...dialler, dial: dialler.dial.bind(dialler) };
    };
    const store = this.store(given, { followMembers: true, diallerFor, ...options });
    await this.advance(500);
    return store;
  }

  /** Returns the member that serves a read. */
  async servedBy(store: RemoteStore): Promise<AddressedMember | undefined> {
    const { header } = await this.runUntil(store.range(GET));
    return this.all.find(({ memberId }) => memberId === header.memberId);
  }
}

function stop(...members: readonly AddressedMember[]): void {
  for (const member of members) {
    member.refusal = "down";
    member.breakAll();
  }
}

describe("leaving the given endpoints", () => {
  const FAULTS: Record<string, (member: AddressedMember) => void> = {
    stops: stop,
    "stops responding": (member) => Object.assign(member, { frozen: true, refusal: "hangs" }),
    "is cut off from the leader": (member) => Object.assign(member, { leader: 0n }),
  };
  for (const [name, fault] of Object.entries(FAULTS)) {
    test(`a read moves within its timeout if the only given member ${name}, and the store returns later`, async (t) => {
      const cluster = new Cluster(t);
      const { a, b, c } = cluster;
      const store = await cluster.follower();
      await cluster.advance(30_000);
      assert.deepEqual([b.dials, c.dials, cluster.warnings.length], [0, 0, 0]);
      fault(a);
      assert.notEqual(await cluster.servedBy(store), a);
      await cluster.advance(30_000);
      assert.notEqual(await cluster.servedBy(store), a);
      assert.match(cluster.warnings.join(), /uses member[23]:1, because every given endpoint has failed \(member1:1\)/);

      Object.assign(a, { frozen: false, refusal: null, leader: 1n });
      a.breakAll();
      await cluster.advance(15_000);
      assert.equal(await cluster.servedBy(store), a);
      assert.deepEqual([b.connections + c.connections, cluster.warnings.length], [0, 1]);
      await store.close();
      const calls = a.calls.length;
      await cluster.advance(30_000);
      assert.deepEqual([a.calls.length, a.connections], [calls, 0]);
    });
  }

  test("a store without the option never reads the list", async (t) => {
    const cluster = new Cluster(t);
    const store = await cluster.follower([cluster.a], { followMembers: false });
    stop(cluster.a);
    await assert.rejects(cluster.servedBy(store), { code: "UNAVAILABLE" });
    assert.equal(cluster.a.callsOf(methods.memberList).length, 0);
  });

  test("another given endpoint, a reconnection and an election need no learned address", async (t) => {
    for (let seed = 1; seed <= 4; seed++) {
      const cluster = new Cluster(t, seed);
      const { a, b, c } = cluster;
      const store = await cluster.follower([a, b]);
      stop(a);
      assert.equal(await cluster.servedBy(store), b);
      b.breakAll();
      assert.equal(await cluster.servedBy(store), b);
      b.leader = 0n;
      cluster.clock.after(1_500, () => Object.assign(b, { leader: 1n }));
      assert.equal(await cluster.servedBy(store), b);
      await cluster.advance(30_000);
      assert.equal(c.dials, 0);
    }
  });

  test("an idle store logs in again, and follows a member that joins after its token has ended", async (t) => {
    const cluster = new Cluster(t);
    const { a, b, c, listed } = cluster;
    cluster.listed = listed.slice(0, 2);
    const store = await cluster.follower([a], { user });
    cluster.token = "second";
    stop(a);
    await cluster.advance(5_000);
    cluster.listed = listed.slice(1);
    await cluster.advance(3_000);
    stop(b);
    assert.equal(await cluster.servedBy(store), c);
    assert.equal(cluster.all.flatMap((member) => member.callsOf(methods.authenticate)).length, 2);
  });

  test("a host name that a member advertises counts as its address, and is resolved for the other members", async (t) => {
    const cluster = new Cluster(t);
    for (const member of cluster.all) {
      const dial = member.dial.bind(member);
      const resolve = async () => [{ endpoint: `name-of-${member.endpoint}`, address: member.address, dial }];
      cluster.diallers.set(member.endpoint, { endpoint: `name-of-${member.endpoint}`, resolve, dial });
    }
    const store = await cluster.follower([cluster.a], { user });
    stop(cluster.a);
    cluster.b.memberId = 9n;
    assert.equal(await cluster.servedBy(store), cluster.c);
    assert.equal(cluster.b.callsOf(methods.authenticate).length, 0);
  });
});

describe("addresses that the store does not use", () => {
  for (const other of [{ clusterId: 2n }, { memberId: 9n }]) {
    test(`a server with another ${Object.keys(other)[0]} gets no credentials and no request`, async (t) => {
      const cluster = new Cluster(t);
      const { a, b, c } = cluster;
      const store = await cluster.follower([a], { user });
      stop(a, c);
      Object.assign(b, other);
      await assert.rejects(cluster.servedBy(store), {
        code: "UNAVAILABLE",
        message: /is not member 2 of the client's/,
      });
      const seen = b.calls.map(({ path, metadata }) => `${path} ${metadata["authorization"]}`);
      assert.deepEqual(new Set(seen), new Set([`${methods.status.path} undefined`]));
      assert.deepEqual([b.connections, store.clusterGeneration], [0, 0]);
    });
  }

  test("behind a proxy it learns nothing, and warns", async (t) => {
    const cluster = new Cluster(t);
    const { a, b, c } = cluster;
    cluster.diallers.set(a.endpoint, new AddressedMember(7, cluster.clock));
    const store = await cluster.follower();
    stop(a);
    await assert.rejects(cluster.servedBy(store), { code: "UNAVAILABLE" });
    assert.equal(b.dials + c.dials, 0);
    assert.match(cluster.warnings.join(), /cannot learn the members' addresses: .* behind a proxy/);
  });

  for (const [name, change, warning] of [
    ["a learner", { isLearner: true }, /^$/],
    [
      "a URL without TLS",
      { clientURLs: ["http://b:1"] },
      /cannot use member "member2:1": http:\/\/b:1 is not encrypted/,
    ],
    ["another machine's loopback address", { clientURLs: ["127.0.0.1:1"] }, /127.0.0.1:1 is local to its machine/],
  ] as const) {
    test(`it skips ${name}`, async (t) => {
      const cluster = new Cluster(t);
      const { a, b, c } = cluster;
      cluster.diallers.set("127.0.0.1:1", { endpoint: "127.0.0.1:1", dial: b.dial.bind(b) });
      Object.assign(cluster.listed[1] ?? {}, change);
      const store = await cluster.follower();
      stop(a, c);
      await assert.rejects(cluster.servedBy(store), { code: "UNAVAILABLE" });
      assert.equal(b.dials, 0);
      assert.match(cluster.warnings.join(), warning);
    });
  }
});

describe("returning to a given endpoint", () => {
  for (const [name, change] of Object.entries({
    "another cluster": { clusterId: 2n },
    "a removed member": { memberId: 9n },
    "a member without a leader": { leader: 0n },
    "an empty cluster with the same IDs": { revision: 1 },
  })) {
    test(`it does not return to ${name}`, async (t) => {
      const cluster = new Cluster(t);
      const { a } = cluster;
      const store = await cluster.follower();
      stop(a);
      await cluster.servedBy(store);
      Object.assign(a, { refusal: null, ...change });
      await cluster.advance(60_000);
      await cluster.servedBy(store);
      assert.deepEqual([a.callsOf(methods.range).length, store.clusterGeneration], [0, 0]);
    });
  }

  test("another cluster at the given endpoint is a replacement only once the learned members are gone", async (t) => {
    const cluster = new Cluster(t);
    const { a, b, c } = cluster;
    const store = await cluster.follower();
    a.clusterId = 2n;
    a.leader = 0n;
    a.breakAll();
    assert.notEqual(await cluster.servedBy(store), a);
    assert.equal(store.clusterGeneration, 0);
    stop(b, c);
    a.leader = 1n;
    assert.equal(await cluster.servedBy(store), a);
    assert.equal(store.clusterGeneration, 1);
  });

  test("a write in flight on the learned member finishes before that connection is closed", async (t) => {
    const cluster = new Cluster(t);
    const { a, b, c } = cluster;
    const store = await cluster.follower();
    stop(a, c);
    await cluster.servedBy(store);
    const response = Promise.withResolvers<object>();
    b.on(methods.put, () => response.promise);
    const writing = store.put(putRequest("a", "1"), { timeoutMs: 60_000 });
    a.refusal = null;
    await cluster.advance(20_000);
    assert.deepEqual([await cluster.servedBy(store), b.connections], [a, 1]);
    response.resolve({ header: b.header(), result: { prevKv: null } });
    await cluster.runUntil(writing);
    await cluster.advance(5_000);
    assert.equal(b.connections, 0);
  });
});
