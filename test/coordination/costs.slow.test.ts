/** The requests and bytes that one participant costs, among 10 and among 1,000, in virtual time. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { DoubleBarrier, type Participation } from "../../src/client/coordination/double-barrier.ts";
import { RankedElection } from "../../src/client/coordination/ranked-election.ts";
import { Semaphore } from "../../src/client/coordination/semaphore.ts";
import { Participants } from "../../src/client/coordination/testing/participants.ts";
import { countTraffic } from "./traffic.ts";

type Cost = { requests: number; bytes: number };

class Fleet extends Participants {
  readonly traffic = { requests: 0, bytes: 0 };

  /** Returns clients whose sessions are open. */
  async clients(count: number) {
    const clients = Array.from({ length: count }, () => this.join(600_000));
    await this.runUntil(
      Promise.all(clients.map(({ source }) => new Semaphore(source, "warm", { permits: 1 }).tryAcquire())),
    );
    await this.advance(100);
    for (const { store } of clients) countTraffic(store, this.traffic);
    return clients;
  }

  /** Returns the cost of each operation since the last call. */
  costOf(operations: number): Cost {
    const { requests, bytes } = this.traffic;
    Object.assign(this.traffic, { requests: 0, bytes: 0 });
    return { requests: requests / operations, bytes: Math.round(bytes / operations) };
  }
}

/** @param load returns the cost of the operation that must not grow */
async function assertFlat(t: TestContext, requests: number, load: (fleet: Fleet, size: number) => Promise<Cost>) {
  const [few, many] = [await load(new Fleet(), 10), await load(new Fleet(), 1_000)];
  const text = JSON.stringify([few, many]);
  t.diagnostic(text);
  assert.ok(few.requests <= requests && many.requests <= requests, text);
  assert.ok(many.bytes <= 3 * few.bytes && many.bytes <= 1_500, text);
}

function assertWithin(cost: Cost, most: Cost): void {
  assert.ok(cost.requests <= most.requests && cost.bytes <= most.bytes, JSON.stringify(cost));
}

test("an acquisition beside the other holders of a semaphore", (t) =>
  assertFlat(t, 1.2, async (fleet, size) => {
    for (const { source } of await fleet.clients(size)) {
      await fleet.runUntil(new Semaphore(source, "s", { permits: size }).acquire());
    }
    return fleet.costOf(size);
  }));

test("an acquisition of a semaphore that has permits for half of the callers of four clients", (t) =>
  assertFlat(t, 6, async (fleet, size) => {
    const clients = await fleet.clients(4);
    const callers = Array.from({ length: size }, async (_, at) => {
      const { source, store } = clients[at % clients.length];
      const semaphore = new Semaphore(source, "s", { permits: size / 2 });
      const work = () => new Promise<void>((resolve) => store.clock.after(fleet.random.between(20, 60), resolve));
      for (let n = 0; n < 2; n++) await semaphore.run(work);
    });
    await fleet.runUntil(Promise.all(callers));
    return fleet.costOf(2 * size);
  }));

for (const [order, rankOf] of Object.entries({
  equal: () => 1,
  rising: (at) => at,
  mixed: (at) => (at * 7_919) % 1_009,
})) {
  test(`a candidate's arrival with ${order} ranks, and one handover`, (t) =>
    assertFlat(t, 4.5, async (fleet, size) => {
      const [first, ...others] = (await fleet.clients(size)).map(({ source }) => new RankedElection(source, "e"));
      const leader = await fleet.runUntil(first.campaign({ number: 10_000 }));
      const campaigns = [];
      for (const [at, election] of others.entries()) {
        campaigns.push(election.campaign({ number: rankOf(at) }).then(() => at));
        await fleet.advance(5);
      }
      const arrival = fleet.costOf(size);
      await fleet.runUntil(leader.resign());
      const ranks = others.map((_, at) => rankOf(at));
      assert.equal(await fleet.runUntil(Promise.race(campaigns)), ranks.indexOf(Math.max(...ranks)));
      await fleet.advance(100);
      assertWithin(fleet.costOf(size), { requests: 4.5, bytes: 3_000 });
      return arrival;
    }));
}

for (const gapMs of [0, 5]) {
  test(`entering and leaving a double barrier, ${gapMs} ms apart`, (t) =>
    assertFlat(t, 5, async (fleet, size) => {
      const entries: Promise<Participation>[] = [];
      const exits: Promise<void>[] = [];
      for (const { source } of await fleet.clients(size)) {
        entries.push(new DoubleBarrier(source, "b", { parties: size }).enter());
        if (gapMs > 0) await fleet.advance(gapMs);
      }
      const participations = await fleet.runUntil(Promise.all(entries));
      const entry = fleet.costOf(size);
      for (const participation of participations) {
        exits.push(participation.leave());
        if (gapMs > 0) await fleet.advance(gapMs);
      }
      await fleet.runUntil(Promise.all(exits));
      // Leaving grows with the logarithm of the size.
      assertWithin(fleet.costOf(size), { requests: 30, bytes: 4_000 });
      return entry;
    }));
}
