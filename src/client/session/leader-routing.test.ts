import assert from "node:assert/strict";
import { test } from "node:test";
import * as methods from "../../shared/wire/methods.ts";
import { AddressedMember } from "../connection/remote/testing/addressed-member.ts";
import { putRequest, StoreFixture } from "../connection/remote/testing/store-fixture.ts";
import { Session } from "./session.ts";

test("a session moves to the leader when it writes often, and not when it writes rarely", async () => {
  const fixture = new StoreFixture();
  const members = [1, 2, 3].map((number) => new AddressedMember(number, fixture.clock));
  const store = fixture.store(members);
  const memberInUse = async () => (await fixture.runUntil(store.put(putRequest("a", "")))).header.memberId;
  const leader = ((await memberInUse()) % 3n) + 1n;
  for (const member of members) {
    Object.assign(member, { leader, term: 2 });
    member.on(methods.txn, () => ({ header: member.header(), result: { succeeded: true, responses: [] } }));
  }
  const { writes } = await fixture.runUntil(Session.open(store));
  const writeEvery = async (ms) => {
    for (let n = 0; n < 50; n++) {
      await fixture.runUntil(writes.transact({ compare: [], success: [], failure: [] }, { key: "a", value: `${n}` }));
      await fixture.advance(ms);
    }
    return await memberInUse();
  };
  assert.notEqual(await writeEvery(200), leader);
  assert.equal(await writeEvery(10), leader);
});
