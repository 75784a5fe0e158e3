import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { AddressedMember } from "./testing/addressed-member.ts";
import { ScriptedMember } from "./testing/scripted-member.ts";
import { StoreFixture } from "./testing/store-fixture.ts";

test("a store fails over between the addresses of a name, survives a DNS outage, and finds new addresses", async () => {
  const world = new StoreFixture();
  const members = [1, 2].map((number) => new AddressedMember(number, world.clock));
  let records: AddressedMember[] | null = members;
  const resolve = (): Promise<AddressedMember[]> =>
    records === null ? Promise.reject(new Error("EAI_AGAIN")) : Promise.resolve(records);
  const store = world.store([Object.assign(new ScriptedMember("name:1", world.clock), { resolve })]);
  const readAndFreeze = async (): Promise<bigint> => {
    const { memberId } = (await world.runUntil(store.range(rangeRequest("a"), { timeoutMs: 20_000 }))).header;
    for (const member of members) member.frozen ||= member.memberId === memberId;
    return memberId;
  };
  const first = await readAndFreeze();
  records = null;
  assert.notEqual(await readAndFreeze(), first);
  records = [new AddressedMember(3, world.clock)];
  for (const member of members) member.breakAll();
  assert.equal(await readAndFreeze(), 3n);
});
