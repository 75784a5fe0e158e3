import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { settle } from "../../virtual/testing/settle.ts";
import type { Call } from "../history.ts";
import { drawPlan } from "../plan/draw.ts";
import { ClientLink } from "../world/client-link.ts";
import { World } from "../world/world.ts";
import { Caller } from "./caller.ts";

// Regression test for seed 111: a read was attributed to an incarnation that had ended before the read arrived, and the
// next incarnation had applied fewer entries.
test("a call that spans a member's restart is recorded with the incarnation that served it, not the one at the time of sending", async () => {
  const world = new World({ plan: drawPlan(1, { members: 1, faults: [] }), settle, keepLines: 0 });
  const [member] = world.members;
  assert.ok(member !== undefined);
  const { timeline, observer } = world;
  assert.ok(await timeline.run(20_000, () => member.serving && world.leader !== null));
  const { recorder } = observer;
  const random = new SeededRandom(1);
  const caller = new Caller({ client: 1, world, recorder, random, timeoutMs: 20_000 });
  const latencyMs = 2_000;
  caller.pin(new ClientLink({ timeline, random, member, minDelayMs: latencyMs, maxDelayMs: latencyMs }));

  member.die(false);
  const calls: Call[] = [];
  caller.call({ type: "range", request: rangeRequest("k", { serializable: true }) }, (_, call) => calls.push(call));
  member.start();
  assert.ok(await timeline.run(20_000, () => calls.length > 0));
  const [{ incarnation, member: id, outcome } = {}] = calls;
  assert.equal(outcome?.type, "succeeded");
  assert.equal(incarnation, 2);
  assert.equal(id, member.id);
});
