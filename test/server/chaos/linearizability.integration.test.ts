import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { checkRegister, type Operation, type Step } from "./linearizability.ts";

const read = (value: string | null, start: number, end: number): Operation => ({
  step: { type: "read", value },
  start,
  end,
});
const write = (value: string, start: number, end: number): Operation => ({
  step: { type: "write", value },
  start,
  end,
});
const cas = (expected: string | null, value: string, start: number, end: number): Operation => ({
  step: { type: "cas", expected, value },
  start,
  end,
});
const UNKNOWN_END = Number.POSITIVE_INFINITY;

describe("checkRegister", () => {
  const linearizable: Record<string, Operation[]> = {
    "an empty history": [],
    "absent before the first write": [read(null, 0, 1)],
    "a read sees the write before it": [write("a", 0, 1), read("a", 2, 3)],
    "reads concurrent with a write see the old value, then the new one": [
      write("a", 0, 10),
      read(null, 1, 2),
      read("a", 3, 4),
    ],
    "two concurrent writes take effect in reverse order": [
      write("a", 0, 10),
      write("b", 0, 10),
      read("b", 1, 2),
      read("a", 3, 4),
    ],
    "a write of unknown outcome that took effect late": [write("a", 0, UNKNOWN_END), read(null, 5, 6), read("a", 7, 8)],
    "a write of unknown outcome that never took effect": [
      write("a", 0, UNKNOWN_END),
      read(null, 5, 6),
      read(null, 7, 8),
    ],
    "a read without a response is ignored": [write("a", 0, 1), read("z", 2, UNKNOWN_END)],
    "compare-and-set from absent, then from a value": [cas(null, "a", 0, 1), cas("a", "b", 2, 3), read("b", 4, 5)],
    "a compare-and-set of unknown outcome whose value a later one expected": [
      cas(null, "a", 0, UNKNOWN_END),
      cas("a", "b", 2, 3),
    ],
  };
  for (const [name, history] of Object.entries(linearizable)) {
    test(`accepts: ${name}`, () => assert.deepEqual(checkRegister(history), { linearizable: true }));
  }

  const notLinearizable: Record<string, Operation[]> = {
    "a stale read": [write("a", 0, 1), write("b", 2, 3), read("a", 4, 5)],
    "a lost write": [write("a", 0, 1), read(null, 2, 3)],
    "a value that was never written": [write("a", 0, 1), read("b", 2, 3)],
    "reads concurrent with a write see the new value, then the old one": [
      write("a", 0, 10),
      read("a", 1, 2),
      read(null, 3, 4),
    ],
    "two compare-and-sets from one value": [write("a", 0, 1), cas("a", "b", 2, 9), cas("a", "c", 2, 9)],
    "a value read before it was written": [read("a", 0, 1), write("a", 2, 3)],
    "a write of unknown outcome that is observed and then disappears": [
      write("a", 0, UNKNOWN_END),
      read("a", 1, 2),
      read(null, 3, 4),
    ],
    "a write of unknown outcome that reappears after being overwritten": [
      write("a", 0, UNKNOWN_END),
      read("a", 1, 2),
      write("b", 3, 4),
      read("b", 5, 6),
      read("a", 7, 8),
    ],
  };
  for (const [name, history] of Object.entries(notLinearizable)) {
    test(`rejects: ${name}`, () => assert.equal(checkRegister(history).linearizable, false));
  }

  test("reports where the longest linearizable prefix ends", () => {
    const stale = read("a", 4, 5);
    const verdict = checkRegister([write("a", 0, 1), write("b", 2, 3), stale]);
    assert.deepEqual(verdict, { linearizable: false, explained: 2, value: "b", stuck: [stale] });
  });

  test("agrees with a brute-force search over all orders", async () => {
    const operation = (index: number): fc.Arbitrary<Operation> =>
      fc
        .record({
          kind: fc.constantFrom("read", "write", "cas"),
          other: fc.constantFrom(null, "v0", "v1", "v2", "v3", "v4"),
          start: fc.integer({ min: 0, max: 8 }),
          length: fc.integer({ min: 0, max: 6 }),
          unknown: fc.integer({ min: 0, max: 4 }),
        })
        .map(({ kind, other, start, length, unknown }) => {
          const step: Step =
            kind === "read"
              ? { type: "read", value: other }
              : kind === "write"
                ? { type: "write", value: `v${index}` }
                : { type: "cas", expected: other, value: `v${index}` };
          return { step, start, end: unknown === 0 ? UNKNOWN_END : start + length };
        });
    const outcomes = { explained: 0, refused: 0 };
    await fc.assert(
      fc.property(
        fc
          .integer({ min: 1, max: 5 })
          .chain((size) => fc.tuple(...Array.from({ length: size }, (_, index) => operation(index)))),
        (history) => {
          const expected = isLinearizableByBruteForce(history);
          outcomes[expected ? "explained" : "refused"]++;
          assert.equal(checkRegister(history).linearizable, expected);
        },
      ),
      { numRuns: 3_000 },
    );
    assert.ok(outcomes.explained > 100 && outcomes.refused > 100, JSON.stringify(outcomes));
  });

  test("handles a long history with many concurrent operations", () => {
    const history: Operation[] = [];
    for (let i = 0; i < 400; i++) {
      history.push(write(`v${i}`, i * 10, i * 10 + 45));
      history.push(read(`v${i}`, i * 10 + 30, i * 10 + 48));
    }
    assert.equal(checkRegister(history).linearizable, true);
  });
});

/**
 * Checks linearizability by brute force. Tries every order that respects real time, with every subset of the operations
 * of unknown outcome.
 */
function isLinearizableByBruteForce(history: readonly Operation[]): boolean {
  const canLinearize = (remaining: readonly Operation[], value: string | null): boolean => {
    if (remaining.every((operation) => operation.end === UNKNOWN_END)) return true;
    return remaining.some((operation) => {
      const rest = remaining.filter((other) => other !== operation);
      if (rest.some((other) => other.end < operation.start)) return false;
      const { step } = operation;
      if (step.type === "write") return canLinearize(rest, step.value);
      if (operation.end === UNKNOWN_END && step.type === "read") return false;
      const needed = step.type === "read" ? step.value : step.expected;
      return needed === value && canLinearize(rest, step.type === "cas" ? step.value : value);
    });
  };
  return canLinearize(history, null);
}
