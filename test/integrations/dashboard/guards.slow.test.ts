/** Every action of the dashboard leaves a subject alone that has changed since it was shown, and changes one that has not. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { ROUTES } from "../../../src/dashboard/server/api.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { CASES, keysOf } from "./guard-cases.ts";

test("every action has a case in guard-cases.ts", () => {
  const actions = [...ROUTES].filter(([, { kind }]) => kind === "action").map(([name]) => name);
  assert.deepEqual(new Set(Object.values(CASES).map(({ route }) => route)), new Set(actions));
});

describe("an action's request", { concurrency: true }, () => {
  let d: DashboardUnderTest;
  before(async () => {
    d = await startDashboard();
  });
  after(() => d.close());

  for (const [at, [title, { route, arrange, show, interfere }]] of Object.entries(CASES).entries()) {
    for (const isChanged of [true, false]) {
      test(isChanged ? `${title}: changes nothing` : `${title}: works without the second client`, async () => {
        await using stack = new AsyncDisposableStack();
        const name = `subject-${at}-${isChanged}`;
        await arrange(d.q, name, stack);
        const input = await show(d.call, name);
        if (isChanged) await interfere(d.q, name, stack);
        const keys = await keysOf(d.q, name);
        const response = await d.call(route, input as never).catch((error) => error);
        if (!isChanged) return assert.notDeepEqual(await keysOf(d.q, name), keys, String(response));
        // A bulk action returns its count.
        assert.ok((response?.changed ?? response) === 0 || response?.status === 409, String(response));
        assert.deepEqual(await keysOf(d.q, name), keys);
      });
    }
  }
});
