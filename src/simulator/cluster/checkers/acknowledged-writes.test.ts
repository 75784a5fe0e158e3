import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { CommittedChange, ReferenceHistory } from "../history.ts";
import { acknowledgedWrites } from "./acknowledged-writes.ts";
import { HistoryBuilder } from "./testing/history-builder.ts";
import { randomHistory } from "./testing/random-history.ts";
import { compare, put, read, remove, txn, version } from "./testing/requests.ts";

function check(h: HistoryBuilder, reference: ReferenceHistory = h.reference): string {
  return acknowledgedWrites.check(h.history, reference)?.message ?? "fine";
}

function change(revision: number, order: number, ...kvs: ReturnType<typeof version>[]): CommittedChange {
  return {
    revision,
    events: kvs.map((kv) => ({ type: "put", kv, prevKv: null })),
    index: revision,
    committed: { at: order, order },
    revokedLease: null,
  };
}

const REFUSED = { type: "refused", code: 8, message: "no space" } as const;
const DONE = { type: "put", result: { prevKv: null } } as const;

describe("acknowledged writes", () => {
  it("passes for valid random histories", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 200, unknown: 0.1 });
      assert.equal(acknowledgedWrites.check(history, reference)?.message, undefined, `seed ${seed}`);
    }
  });

  it("fails if the log loses or duplicates a write", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 100, isRich: false });
      const at = seed % reference.changes.length;
      const lost = reference.changes.toSpliced(at, 1).map((one, index) => ({ ...one, revision: index + 2 }));
      assert.notEqual(acknowledgedWrites.check(history, { ...reference, changes: lost }), null, `lost, seed ${seed}`);
      const last = reference.changes.at(-1) as CommittedChange;
      const again = {
        ...(reference.changes[at] as CommittedChange),
        revision: last.revision + 1,
        committed: last.committed,
      };
      const twice = { ...reference, changes: [...reference.changes, again] };
      assert.notEqual(acknowledgedWrites.check(history, twice), null, `twice, seed ${seed}`);
    }
  });

  it("allows writes with unknown outcomes to take effect once each, in any order", () => {
    const h = new HistoryBuilder();
    const calls = [h.invoke(1, put("a", "#1#")), h.invoke(2, remove("a")), h.invoke(3, remove("a", { rangeEnd: "c" }))];
    for (const call of calls) h.timeOut(call);
    h.run(4, put("a", "#4#"));
    h.perform(calls[2] as (typeof calls)[0]);
    h.perform(calls[0] as (typeof calls)[0]);
    h.perform(calls[1] as (typeof calls)[0]);
    assert.equal(check(h), "fine");
  });

  it("allows puts with ignoreValue, which keep the value that another call wrote", () => {
    const h = new HistoryBuilder();
    h.run(1, put("a", "#1#"));
    h.run(1, put("a", "", { ignoreValue: true }));
    h.perform(h.invoke(1, put("a", "", { ignoreValue: true })));
    assert.equal(check(h), "fine");
  });

  it("allows a change caused by lease expiry", () => {
    const h = new HistoryBuilder();
    h.run(1, { type: "leaseGrant", id: 5n, ttl: 9 });
    h.run(1, put("a", "#2#", { lease: 5n }));
    h.endLease(5n);
    assert.equal(check(h), "fine");
  });

  const invalidCases: Record<string, [(h: HistoryBuilder) => ReferenceHistory | undefined, RegExp]> = {
    "an acknowledged write that is missing from the log": [
      (h) => void h.fakeCall(1, put("b", "#2#"), 3, DONE),
      /call #2 .* was acknowledged, but the log has no revision 3/,
    ],
    "an acknowledged write with a different effect in the log": [
      (h) => {
        h.fakeCall(1, put("b", "#2#"), 3, DONE);
        const { changes } = h.reference;
        return { ...h.reference, changes: [...changes, change(3, 3.5, version("b", "#9#", 3))] };
      },
      /was acknowledged, .* revision 3/,
    ],
    "an acknowledged write whose revision contains an extra change": [
      (h) => {
        const call = h.invoke(1, put("b", "#2#"));
        const changes = [
          ...h.reference.changes,
          change(3, h.tick().order, version("b", "#2#", 3), version("c", "?", 3)),
        ];
        h.return(call, { type: "succeeded", revision: 3, result: DONE });
        return { ...h.reference, changes };
      },
      /revision 3 has another effect in the log/,
    ],
    "a write that was acknowledged before it was committed": [
      (h) => {
        const call = h.invoke(1, put("b", "#2#"));
        h.return(call, { type: "succeeded", revision: 3, result: DONE });
        h.store.apply(call.request as ReturnType<typeof put>);
        return { ...h.reference, changes: [...h.reference.changes, change(3, h.tick().order, version("b", "#2#", 3))] };
      },
      /was acknowledged, before revision 3 was committed/,
    ],
    "a write whose revision was committed before the call was invoked": [
      (h) => void h.fakeCall(1, put("a", "#1#"), 2, DONE),
      /revision 2 is older than the call/,
    ],
    "a put that returns the wrong previous version": [
      (h) => {
        const call = h.invoke(1, put("a", "#2#", { prevKv: true }));
        h.perform(call);
        h.return(call, { type: "succeeded", revision: 3, result: DONE });
        return undefined;
      },
      /on the store of revision 2: wrong previous version: got no "a"/,
    ],
    "a transaction that took the wrong branch": [
      (h) => {
        const call = h.invoke(1, txn([compare("a", "version", { version: 7 })], [put("b", "#2#")]));
        const changes = [...h.reference.changes, change(3, h.tick().order, version("b", "#2#", 3))];
        const responses = [{ type: "put" as const, revision: 3, result: { prevKv: null } }];
        h.return(call, {
          type: "succeeded",
          revision: 3,
          result: { type: "txn", result: { succeeded: true, responses } },
        });
        return { ...h.reference, changes };
      },
      /it succeeded with these responses/,
    ],
    "a delete that reports no deleted keys although the key existed": [
      (h) => void h.fakeCall(1, remove("a"), 2, { type: "deleteRange", result: { deleted: 0, prevKvs: [] } }),
      /on the store of revision 2: the response reports 0 deleted keys/,
    ],
    "a delete that claims the revision of a lease revocation": [
      (h) => {
        h.grant(5n, 9);
        h.run(1, put("b", "#2#", { lease: 5n }));
        h.endLease(5n);
        h.fakeCall(1, remove("b"), 4, { type: "deleteRange", result: { deleted: 1, prevKvs: [] } });
        return undefined;
      },
      /revision 4 is the revocation of lease 5/,
    ],
    "a rejected write that is in the log": [
      (h) => {
        const call = h.invoke(1, put("b", "#2#"));
        h.perform(call);
        h.return(call, REFUSED);
        return undefined;
      },
      /call #2 .* was refused, but is in the log at 3/,
    ],
    "a write with an unknown outcome that is in the log twice": [
      (h) => {
        const call = h.invoke(1, put("b", "#2#"));
        h.perform(call);
        h.perform(call);
        h.timeOut(call);
        return undefined;
      },
      /call #2 .* is in the log twice, at 3 and at 4/,
    ],
    "an acknowledged write that is in the log twice": [
      (h) => {
        const call = h.invoke(1, put("b", "#2#"));
        h.perform(call);
        h.return(call);
        h.perform(call);
        return undefined;
      },
      /call #2 .* was acknowledged at 3, but is in the log at 4, too/,
    ],
    "a delete with an unknown outcome that was applied twice": [
      (h) => {
        const call = h.invoke(1, remove("a"));
        h.perform(call);
        h.timeOut(call);
        h.run(2, put("a", "#3#"));
        h.perform(call);
        return undefined;
      },
      /revision 5 of the log was made by no call/,
    ],
    "a write with an unknown outcome that was committed before it was invoked": [
      (h) => {
        const early = change(3, h.tick().order, version("b", "#2#", 3));
        h.timeOut(h.invoke(1, put("b", "#2#")));
        return { ...h.reference, changes: [...h.reference.changes, early] };
      },
      /made by no call/,
    ],
    "a change that no call requested": [
      (h) => ({ ...h.reference, changes: [...h.reference.changes, change(3, h.tick().order, version("b", "?", 3))] }),
      /revision 3 of the log was made by no call/,
    ],
    "a log with a gap": [
      (h) => ({ ...h.reference, changes: [...h.reference.changes, change(4, h.tick().order, version("b", "?", 4))] }),
      /change 1 has revision 4, not 3/,
    ],
    "a revision that changes nothing": [
      (h) => ({ ...h.reference, changes: [...h.reference.changes, change(3, h.tick().order)] }),
      /revision 3 changes nothing/,
    ],
  };
  for (const [name, [corrupt, message]] of Object.entries(invalidCases)) {
    it(`detects ${name}`, () => {
      const h = new HistoryBuilder();
      h.run(1, put("a", "#1#"));
      const reference = corrupt(h) ?? h.reference;
      assert.match(check(h, reference), message);
    });
  }

  it("ignores reads", () => {
    const h = new HistoryBuilder();
    h.fakeCall(1, read("a"), 77, { type: "range", result: { kvs: [], count: 9, more: false, keysOnly: false } });
    assert.equal(check(h), "fine");
  });
});
