import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Election, type Leadership } from "./election.ts";
import { RankedElection } from "./ranked-election.ts";
import { Participants } from "./testing/participants.ts";

const untilAborted = (_: unknown, signal: AbortSignal): Promise<unknown> => once(signal, "abort");

test("keepLeading() campaigns again after losing leadership; when aborted, it resigns only after the callback has finished", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const stop = new AbortController();
  const heldAtEnd: boolean[] = [];
  const lead = async (leadership: Leadership, signal: AbortSignal): Promise<void> => {
    await once(signal, "abort");
    heldAtEnd.push(leadership.held);
    signal.throwIfAborted();
  };
  const leading = new Election(source, "a").keepLeading(lead, "me", { signal: stop.signal });
  await world.advance(100);
  await world.runUntil(store.revokeLease((await source.current()).id));
  await world.advance(20_000);
  stop.abort();
  await world.runUntil(leading);
  assert.deepEqual(heldAtEnd, [false, true]);
  assert.deepEqual(world.keys("election/"), []);
});

test("keepLeading() ends when the callback returns or throws, or when the client closes", async () => {
  const world = new Participants();
  const { source } = world.join();
  const election = new Election(source, "a");
  await world.runUntil(election.keepLeading(async () => undefined));
  await assert.rejects(world.runUntil(election.keepLeading(() => Promise.reject(new Error("bug")))), /bug/);
  assert.deepEqual(world.keys("election/"), []);
  const leaderAndWaiter = [election.keepLeading(untilAborted), election.keepLeading(untilAborted)];
  await world.advance(100);
  await world.runUntil(Promise.all([source.close(), ...leaderAndWaiter]));
});

test("keepLeading rejects when a fixed session is lost", async () => {
  const world = new Participants();
  const { source } = world.join();
  const session = await world.runUntil(source.current());
  const leading = new Election(source, "a", { session }).keepLeading(async () => session.gone());
  await assert.rejects(world.runUntil(leading), { code: "SESSION_LOST" });
});

test("a ranked leader yields to a higher rank, and leads again afterwards", async () => {
  const world = new Participants();
  const election = new RankedElection(world.join().source, "a");
  void election.keepLeading(untilAborted, { number: 1 });
  await world.advance(100);
  const higher = await world.runUntil(election.campaign({ number: 2 }, { timeoutMs: 1_000 }));
  await world.runUntil(higher.resign());
  await world.advance(1_000);
  assert.equal((await world.runUntil(election.leader()))?.number, 1);
});
