import assert from "node:assert/strict";
import { test } from "node:test";
import * as methods from "../../../shared/wire/methods.ts";
import { AddressedMember } from "./testing/addressed-member.ts";
import { putRequest, StoreFixture, watchRequest } from "./testing/store-fixture.ts";

class Cluster extends StoreFixture {
  readonly all = [1, 2, 3].map((number) => new AddressedMember(number, this.clock));
  readonly client = this.store(this.all);

  /** Returns the member that served a write. */
  async write(): Promise<AddressedMember> {
    const { header } = await this.runUntil(this.client.put(putRequest("a", "")));
    return this.all[Number(header.memberId) - 1] as AddressedMember;
  }

  /** Elects a member that the client is not using, and lets the client see the new term. */
  async elect(): Promise<AddressedMember> {
    const leader = this.all[Number((await this.write()).memberId) % 3] as AddressedMember;
    for (const member of this.all) Object.assign(member, { leader: leader.memberId, term: member.term + 1 });
    await this.write();
    return leader;
  }

  async route(): Promise<void> {
    this.client.preferLeader();
    await this.advance(1_100);
  }
}

test("clients first connect to different members, then send writes to the leader, and switch to the new leader after an election", async () => {
  const first = new Set<bigint>();
  for (let seed = 1; seed <= 10; seed++) {
    const cluster = new Cluster(seed);
    first.add((await cluster.write()).memberId);
    await cluster.route();
    assert.equal((await cluster.write()).memberId, 1n);
    const leader = await cluster.elect();
    await cluster.route();
    assert.equal((await cluster.write()).memberId, leader.memberId);
  }
  assert.equal(first.size, 3);
});

test("the store tries to connect to an unreachable leader only once per term, and keeps sending writes to its current member", async () => {
  const cluster = new Cluster();
  const { memberId } = await cluster.write();
  const leader = await cluster.elect();
  Object.assign(leader, { refusal: "down", dials: 0 });
  for (let round = 0; round < 5; round++) {
    await cluster.route();
    assert.equal((await cluster.write()).memberId, memberId);
  }
  assert.equal(leader.dials, 1);
});

test("open watches stay on their member, and new ones go to the leader", async () => {
  const cluster = new Cluster();
  for (const member of cluster.all) member.onStream = () => undefined;
  const before = await cluster.write();
  cluster.client.watch(watchRequest("a"));
  const leader = await cluster.elect();
  await cluster.route();
  cluster.client.watch(watchRequest("b"));
  await cluster.advance(10);
  for (const { streams } of [before, leader]) {
    assert.equal(streams.filter(({ path, isClosed }) => path === methods.watch.path && !isClosed).length, 1);
  }
});
