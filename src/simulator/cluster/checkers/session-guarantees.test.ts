import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Call, ClientResult } from "../history.ts";
import { sessionGuarantees } from "./session-guarantees.ts";
import { HistoryBuilder } from "./testing/history-builder.ts";
import { randomHistory } from "./testing/random-history.ts";
import { ALL_KEYS, put, read, remove, txn, version } from "./testing/requests.ts";

function check(h: HistoryBuilder): string {
  return sessionGuarantees.check(h.history, h.reference)?.message ?? "fine";
}

function rangeOf(...kvs: ReturnType<typeof version>[]): ClientResult {
  return { type: "range", result: { kvs, count: kvs.length, more: false, keysOnly: false } };
}

const SERIALIZABLE = { serializable: true };
const A1 = version("a", "1", 2);
const A2 = version("a", "2", 3, { createRevision: 2, version: 2 });

/** Puts `a` at revisions 2 and 3, and `b` at revision 4. */
function withPuts(): HistoryBuilder {
  const h = new HistoryBuilder();
  h.run(1, put("a", "1"));
  h.run(1, put("a", "2"));
  h.run(1, put("b", "3"));
  return h;
}

describe("session guarantees", () => {
  it("hold in valid random histories", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 300, keys: 5 });
      assert.equal(sessionGuarantees.check(history, reference)?.message, undefined, `seed ${seed}`);
    }
  });

  const validCases: Record<string, (h: HistoryBuilder) => void> = {
    "stale serializable reads": (h) => {
      h.fakeCall(2, read("a", SERIALIZABLE), 2, rangeOf(A1));
      h.fakeCall(2, read("a", SERIALIZABLE), 2, rangeOf(A1));
      h.fakeCall(2, read("a", SERIALIZABLE), 3, rangeOf(A2));
    },
    "another client to read an older revision": (h) => {
      h.fakeCall(2, read("a", SERIALIZABLE), 3, rangeOf(A2));
      h.fakeCall(3, read("a", SERIALIZABLE), 2, rangeOf(A1));
    },
    "reading an older revision from another member": (h) => {
      h.fakeCall(2, read("a", SERIALIZABLE), 3, rangeOf(A2));
      h.fakeCall(2, read("a", SERIALIZABLE), 2, rangeOf(A1), 2n);
    },
    "reading an older revision after the member restarts": (h) => {
      h.fakeCall(2, read("a", SERIALIZABLE), 3, rangeOf(A2));
      const call = h.fakeCall(2, read("a", SERIALIZABLE), 2, rangeOf(A1));
      h.calls[h.calls.indexOf(call)] = { ...call, incarnation: 2 };
    },
    "serializable reads that do not see the client's own write": (h) => {
      h.fakeCall(1, read("a", SERIALIZABLE), 2, rangeOf(A1), 2n);
    },
    "serializable transactions": (h) => {
      h.fakeCall(2, txn([], [read("a", SERIALIZABLE)]), 2, {
        type: "txn",
        result: {
          succeeded: true,
          responses: [{ type: "range", revision: 2, result: { kvs: [A1], count: 1, more: false, keysOnly: false } }],
        },
      });
    },
    "a client's key to be missing after another client deleted it": (h) => {
      h.run(2, remove("a"));
      h.run(1, read("a"));
      h.run(1, read("a", ALL_KEYS));
    },
    "reading a value that another client wrote over the client's own": (h) => {
      h.run(2, put("a", "4"));
      h.run(1, read("a"));
    },
    "a read at a past revision": (h) => void h.run(1, read("a", { revision: 2 })),
    "a count-only read that returns no keys": (h) => void h.run(1, read("a", { countOnly: true })),
  };
  for (const [name, make] of Object.entries(validCases)) {
    it(`allow ${name}`, () => {
      const h = withPuts();
      make(h);
      assert.equal(check(h), "fine");
    });
  }

  const invalidCases: Record<string, [(h: HistoryBuilder) => Call, RegExp]> = {
    "a serializable read that does not match the state at its revision": [
      (h) => h.fakeCall(2, read("a", SERIALIZABLE), 3, rangeOf(A1)),
      /does not match the state at revision 3: got "a"="1"@2 .*, but it was "a"="2"@3/,
    ],
    "a serializable read that misses a key": [
      (h) => h.fakeCall(2, read("a", { ...ALL_KEYS, ...SERIALIZABLE }), 4, rangeOf(A2)),
      /does not match the state at revision 4: got no "b"/,
    ],
    "a serializable read of a revision beyond the end of the log": [
      (h) => h.fakeCall(2, read("a", SERIALIZABLE), 9, rangeOf(A2)),
      /read revision 9, but the log ends at 4/,
    ],
    "a serializable read of an uncommitted revision": [
      (h) => {
        const call = h.fakeCall(2, read("a", SERIALIZABLE), 5, rangeOf(A2));
        h.run(1, put("c", "4"));
        return call;
      },
      /read revision 5 before it was committed/,
    ],
    "serializable reads from one member that go back to an older revision": [
      (h) => {
        h.fakeCall(2, read("a", SERIALIZABLE), 3, rangeOf(A2));
        return h.fakeCall(2, read("a", SERIALIZABLE), 2, rangeOf(A1));
      },
      /not monotonic: the reads of client 2 went back on member 1 from revision 3 to 2/,
    ],
    "a read that does not see the client's own write": [
      (h) => h.fakeCall(1, read("a"), 3, rangeOf(A2)),
      /read-your-writes violated: call #4 .* read revision 3, after call #3 .* at 4/,
    ],
    "a read that returns an older version than the client wrote": [
      (h) => h.fakeCall(1, read("a"), 4, rangeOf(A1)),
      /read-your-writes violated: call #4 .* saw "a"="1"@2 .*, after call #2/,
    ],
    "a read that misses a key that the client wrote": [
      (h) => h.fakeCall(1, read("a"), 4, rangeOf()),
      /call #4 .* found no "a", after call #2 .* it was not deleted/,
    ],
    "a range read that misses a key that the client wrote": [
      (h) => h.fakeCall(1, read("a", ALL_KEYS), 4, rangeOf(version("b", "3", 4))),
      /found no "a"/,
    ],
    "a write whose revision is not higher than that of the client's earlier read": [
      (h) => {
        h.fakeCall(2, read("a"), 4, rangeOf(A2));
        return h.fakeCall(2, put("c", "4"), 4, { type: "put", result: { prevKv: null } });
      },
      /writes do not follow reads: call #5 .* has revision 4, but call #4 .* had seen 4/,
    ],
    "a write whose revision is lower than that of the client's earlier read from another member": [
      (h) => {
        h.fakeCall(2, read("a", SERIALIZABLE), 4, rangeOf(A2));
        return h.fakeCall(2, put("c", "4"), 3, { type: "put", result: { prevKv: null } }, 2n);
      },
      /writes do not follow reads/,
    ],
  };
  for (const [name, [corrupt, message]] of Object.entries(invalidCases)) {
    it(`forbid ${name}`, () => {
      const h = withPuts();
      corrupt(h);
      assert.match(check(h), message);
    });
  }

  it("are violated if the header of a serializable read is changed to a much older revision", () => {
    let found = 0;
    for (let seed = 1; seed <= 20; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 300, keys: 3 });
      const at = history.calls.findLastIndex(
        ({ request, outcome }) =>
          request.type === "range" &&
          request.request.serializable &&
          outcome?.type === "succeeded" &&
          outcome.revision > 20,
      );
      const call = history.calls[at];
      if (call?.outcome?.type !== "succeeded") continue;
      found += 1;
      const stale: Call = { ...call, outcome: { ...call.outcome, revision: 5 } };
      const calls = history.calls.with(at, stale);
      assert.notEqual(sessionGuarantees.check({ ...history, calls }, reference), null, `seed ${seed}`);
    }
    assert.ok(found > 10, `only ${found} histories`);
  });
});
