import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Arrival, classifyArrival, type Stream } from "./session.ts";

describe("a stream", () => {
  const intact: Stream = { session: 5, nextCounter: 3, match: 9, broken: false };
  const broken: Stream = { ...intact, broken: true };

  it("classifies each message by its session and sequence number", () => {
    const cases: [Stream | null, session: number, counter: number, Arrival][] = [
      [null, 5, 0, "first"],
      [null, 5, 1, "gap"],
      [intact, 6, 0, "first"],
      [intact, 6, 2, "gap"],
      [intact, 4, 0, "outdated"],
      [intact, 4, 3, "outdated"],
      [intact, 5, 0, "duplicate"],
      [intact, 5, 2, "duplicate"],
      [intact, 5, 3, "next"],
      [intact, 5, 4, "gap"],
      [broken, 5, 2, "duplicate"],
      [broken, 5, 3, "outdated"],
      [broken, 5, 4, "outdated"],
      [broken, 6, 0, "first"],
    ];
    for (const [state, session, counter, expected] of cases) {
      assert.equal(classifyArrival(state, session, counter), expected, `${session}/${counter}`);
    }
  });
});
