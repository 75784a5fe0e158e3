import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { encodeCommand } from "../state-machine/command.ts";
import { publish } from "./publish.ts";
import { FakeReplica } from "./testing/fake-replica.ts";
import { SteppedClock } from "./testing/harness.ts";

const flushEventLoop = async (): Promise<void> => {
  for (let count = 0; count < 5; count++) await setImmediate();
};

const attributes = { name: "two", clientUrls: ["http://10.0.0.2:2379"] };

test("a member publishes its name once, as soon as there is a leader", async () => {
  const clock = new SteppedClock();
  const replica = new FakeReplica(clock);
  replica.setStatus({ leader: 0n });
  const stop = publish(replica, clock, attributes);
  assert.equal(replica.proposed.length, 0);
  replica.setStatus({ leader: 7n });
  replica.setStatus({ leader: 8n });
  await flushEventLoop();
  const member = replica.keyspace.members.get(replica.memberId);
  assert.deepEqual([member?.name, member?.clientUrls], [attributes.name, attributes.clientUrls]);
  clock.advance(10_000);
  replica.setStatus({ leader: 9n });
  await flushEventLoop();
  assert.equal(replica.proposed.length, 1, "the member's attributes are published only once");
  stop();
});

test("a member publishes its client URLs again if a replayed log entry overwrites them with outdated URLs", async () => {
  const clock = new SteppedClock();
  const replica = new FakeReplica(clock);
  const { memberId } = replica;
  const log = [attributes.clientUrls, ["http://10.0.0.9:2379"]].map((clientUrls) =>
    encodeCommand({ type: "memberAttributes", id: memberId, name: attributes.name, clientUrls }),
  );
  replica.apply(log[0] as Uint8Array);
  const stop = publish(replica, clock, attributes);
  replica.apply(log[1] as Uint8Array);
  await flushEventLoop();
  assert.deepEqual(replica.keyspace.members.get(memberId)?.clientUrls, attributes.clientUrls);
  stop();
});
