import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReferenceHistory } from "../../history.ts";
import { checkRateLimits } from "./rate-limits.ts";

type Write = readonly [at: number, suffix: string, value: string | null];
type Call = readonly [cost: number, invoked: number, returned: number];

function check(writes: readonly Write[], calls: readonly Call[] = []): string {
  const time = (at: number) => ({ at, order: at });
  const changes = writes.map(([at, suffix, value], index) => {
    const kv = { key: `rate/a//window${suffix}`, value: value ?? "", lease: 1n };
    const events = [{ type: value === null ? "delete" : "put", kv, prevKv: kv }];
    return { revision: index + 2, committed: time(at), events };
  });
  const reference = { changes, leases: [{ id: 1n, granted: time(0) }] } as unknown as ReferenceHistory;
  const admissions = calls.map(([cost, from, to]) => ({ name: "a", cost, invoked: time(from), returned: time(to) }));
  return checkRateLimits(admissions, reference, { hit: () => undefined })?.message ?? "ok";
}

test("the checker of rate limits accepts a correct history, and finds each kind of fault", () => {
  const [opened, filled]: [Write, Write] = [
    [10, "", "30"],
    [20, "", "40"],
  ];
  assert.equal(
    check(
      [opened, filled, [1_010, "", null]],
      [
        [10, 1, 30],
        [30, 5, 15],
      ],
    ),
    "ok",
  );
  assert.match(check([opened, [20, "", "41"]]), /from 30 to 41/);
  assert.match(check([opened, [20, "", "30"]]), /from 30 to 30/);
  assert.match(check([opened, [500, "", null]]), /ended a window after 500 ms/);
  assert.match(check([opened, [15, ".pause.9.1", "9"], filled]), /during a pause/);
  assert.match(check([opened, filled], [[11, 15, 30]]), /no window counted/);
  assert.match(
    check(
      [opened],
      [
        [20, 1, 15],
        [20, 1, 15],
      ],
    ),
    /no window counted/,
  );
});
