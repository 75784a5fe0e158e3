import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { ClientResult, ReferenceHistory } from "../history.ts";
import { leaseSafety } from "./lease-safety.ts";
import { HistoryBuilder } from "./testing/history-builder.ts";
import { randomHistory } from "./testing/random-history.ts";
import { ALL_KEYS, put, read, version } from "./testing/requests.ts";

function check(h: HistoryBuilder, reference: ReferenceHistory = h.reference): string {
  return leaseSafety.check(h.history, reference)?.message ?? "fine";
}

function rangeOf(...kvs: ReturnType<typeof version>[]): ClientResult {
  return { type: "range", result: { kvs, count: kvs.length, more: false, keysOnly: false } };
}

const TTL = 10;
const RENEWED: ClientResult = { type: "leaseKeepAlive", ttl: TTL };
const X = version("x", "1", 2, { lease: 7n });

/** Grants lease 7 at about 2 ms, attaches `x` and `y` to it at revisions 2 and 3, and puts `z` without a lease at 4. */
function withLease(): HistoryBuilder {
  const h = new HistoryBuilder();
  h.run(1, { type: "leaseGrant", id: 7n, ttl: TTL });
  h.run(1, put("x", "1", { lease: 7n }));
  h.run(1, put("y", "2", { lease: 7n }));
  h.run(1, put("z", "3"));
  return h;
}

describe("lease safety", () => {
  it("passes for valid random histories", () => {
    let ended = 0;
    for (let seed = 1; seed <= 30; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 600, clients: 4 });
      assert.equal(leaseSafety.check(history, reference)?.message, undefined, `seed ${seed}`);
      ended += reference.leases.filter(({ revoked }) => revoked !== null).length;
    }
    assert.ok(ended > 100, `the random histories contain only ${ended} expired or revoked leases`);
  });

  const validCases: Record<string, (h: HistoryBuilder) => void> = {
    "expiry after the TTL has elapsed": (h) => {
      h.at += 1_000 * TTL;
      h.endLease(7n);
      h.run(2, read("x", ALL_KEYS));
      h.run(2, { type: "leaseKeepAlive", id: 7n });
    },
    "early expiry within the clock drift": (h) => {
      h.at += 990 * TTL;
      h.endLease(7n);
    },
    "expiry long after the TTL has elapsed": (h) => {
      h.at += 50_000 * TTL;
      h.endLease(7n);
    },
    "expiry one TTL after a renewal": (h) => {
      h.at += 5_000;
      h.run(1, { type: "leaseKeepAlive", id: 7n });
      h.at += 1_000 * TTL;
      h.endLease(7n);
    },
    "expiry at the original deadline after a renewal with an unknown outcome": (h) => {
      h.at += 9_000;
      h.timeOut(h.invoke(1, { type: "leaseKeepAlive", id: 7n }));
      h.at += 1_000;
      h.endLease(7n);
    },
    "a revocation before the TTL has elapsed": (h) => {
      h.run(1, { type: "leaseRevoke", id: 7n });
      h.run(2, read("x", ALL_KEYS));
    },
    "a revocation with an unknown outcome": (h) => {
      h.timeOut(h.invoke(1, { type: "leaseRevoke", id: 7n }));
      h.endLease(7n);
    },
    "granting a revoked lease ID again and recreating its key": (h) => {
      h.run(1, { type: "leaseRevoke", id: 7n });
      h.run(1, { type: "leaseGrant", id: 7n, ttl: TTL });
      h.run(1, put("x", "again", { lease: 7n }));
      h.run(2, read("x"));
    },
    "a key that survives because it was detached before the revocation": (h) => {
      h.run(1, put("x", "free"));
      h.run(1, { type: "leaseRevoke", id: 7n });
      h.run(2, read("x", ALL_KEYS));
    },
    "a stale serializable read of a deleted key": (h) => {
      h.run(1, { type: "leaseRevoke", id: 7n });
      h.fakeCall(2, read("x", { serializable: true }), 4, rangeOf(X));
    },
    "a read of a deleted key at a revision before the revocation": (h) => {
      h.run(1, { type: "leaseRevoke", id: 7n });
      h.run(2, read("x", { revision: 2 }));
    },
    "revoking a lease that has no keys": (h) => {
      h.run(1, { type: "leaseGrant", id: 8n, ttl: TTL });
      h.run(1, { type: "leaseRevoke", id: 8n });
    },
  };
  for (const [name, make] of Object.entries(validCases)) {
    it(`allows ${name}`, () => {
      const h = withLease();
      make(h);
      assert.equal(check(h), "fine");
    });
  }

  const invalidCases: Record<string, [(h: HistoryBuilder) => ReferenceHistory | undefined, RegExp]> = {
    "expiry before the TTL has elapsed": [
      (h) => {
        h.at = 9_000;
        h.endLease(7n);
        return undefined;
      },
      /lease 7 of 10 s, granted at 2 ms, must live until 9902 ms, but ended at 9001/,
    ],
    "expiry less than one TTL after a renewal": [
      (h) => {
        h.at = 8_000;
        h.run(1, { type: "leaseKeepAlive", id: 7n });
        h.at = 12_000;
        h.endLease(7n);
        return undefined;
      },
      /renewed by call #5 .* at 8001 ms, must live until 17901 ms, but ended at 12001/,
    ],
    "early expiry after a rejected revocation": [
      (h) => {
        h.return(h.invoke(1, { type: "leaseRevoke", id: 7n }), { type: "refused", code: 14, message: "no leader" });
        h.endLease(7n);
        return undefined;
      },
      /must live until/,
    ],
    "early expiry after the revocation of a different lease": [
      (h) => {
        h.run(1, { type: "leaseGrant", id: 8n, ttl: TTL });
        h.run(1, { type: "leaseRevoke", id: 8n });
        h.endLease(7n);
        return undefined;
      },
      /lease 7 of 10 s, granted at 2 ms, must live until/,
    ],
    "a successful renewal of a revoked lease": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        h.fakeCall(2, { type: "leaseKeepAlive", id: 7n }, 5, RENEWED);
        return undefined;
      },
      /call #6 .* was acknowledged, but the lease had ended before/,
    ],
    "a renewal that reports a live lease as expired": [
      (h) => void h.fakeCall(2, { type: "leaseKeepAlive", id: 7n }, 4, { type: "leaseKeepAlive", ttl: 0 }),
      /the lease was alive all the time/,
    ],
    "a grant that is not in the log": [
      (h) => void h.fakeCall(2, { type: "leaseGrant", id: 9n, ttl: 5 }, 4, { type: "leaseGrant", ttl: 5 }),
      /no such lease was granted then/,
    ],
    "a grant that returns a different TTL than the log has": [
      (h) => {
        const call = h.invoke(2, { type: "leaseGrant", id: 9n, ttl: 5 });
        h.perform(call);
        h.return(call, { type: "succeeded", revision: 4, result: { type: "leaseGrant", ttl: 6 } });
        return undefined;
      },
      /the lease was granted for 5 s/,
    ],
    "a revocation that is not in the log": [
      (h) => void h.fakeCall(2, { type: "leaseRevoke", id: 7n }, 5, { type: "leaseRevoke" }),
      /the lease had not been revoked by then/,
    ],
    "a revocation that does not delete an attached key": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        const changes = h.changes.map((change) =>
          change.revokedLease === null ? change : { ...change, events: change.events.slice(1) },
        );
        return { ...h.reference, changes };
      },
      /lease 7 was revoked at revision 5, but "x" was not deleted/,
    ],
    "a revocation that deletes its keys in separate revisions": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        const last = h.changes.at(-1);
        const [x, y] = last?.events ?? [];
        if (last === undefined || x === undefined || y === undefined) return undefined;
        const changes = [...h.changes.slice(0, -1), { ...last, events: [x] }, { ...last, revision: 6, events: [y] }];
        return { ...h.reference, changes };
      },
      /lease 7 was revoked at revision 5, but "y" was not deleted/,
    ],
    "a revocation that deletes a key that was not attached": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        const last = h.changes.at(-1);
        const [x] = last?.events ?? [];
        if (last === undefined || x === undefined) return undefined;
        const more = { ...x, kv: { ...x.kv, key: "z" } };
        return { ...h.reference, changes: [...h.changes.slice(0, -1), { ...last, events: [...last.events, more] }] };
      },
      /changed "z", which was not attached to it/,
    ],
    "a revision attributed to the revocation of a lease that was never revoked": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        return {
          ...h.reference,
          leases: h.leases.map((lease) => ({ ...lease, revoked: null, revokedRevision: null })),
        };
      },
      /is marked as revoking lease 7, which was not revoked then/,
    ],
    "a revocation that deletes none of the attached keys": [
      (h) => {
        const revoked = h.tick();
        return { ...h.reference, leases: h.leases.map((lease) => ({ ...lease, revoked, revokedRevision: 4 })) };
      },
      /lease 7 was revoked at revision 4, but still had "x", "y" attached/,
    ],
    "attaching a key to a revoked lease": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        h.run(1, put("w", "4", { lease: 7n }));
        return undefined;
      },
      /"w" was attached to lease 7 at 6, but the lease was revoked before, at 5/,
    ],
    "attaching a key to a lease that was never granted": [
      (h) => void h.run(1, put("w", "4", { lease: 8n })),
      /"w" was attached to lease 8 at 5, before the lease was granted/,
    ],
    "a read that returns a key after the revocation of its lease was committed": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        h.fakeCall(2, read("x"), 4, rangeOf(X));
        return undefined;
      },
      /call #6 .* saw "x"="1"@2 .*, but the revocation of lease 7 had been committed before/,
    ],
    "a serializable read that returns a key at the revision that revoked its lease": [
      (h) => {
        h.run(1, { type: "leaseRevoke", id: 7n });
        h.fakeCall(2, read("x", { serializable: true }), 5, rangeOf(X));
        return undefined;
      },
      /lease 7 was revoked at revision 5/,
    ],
    "a read that returns a key after an earlier read found it missing": [
      (h) => {
        h.fakeCall(2, read("x", ALL_KEYS), 4, rangeOf(version("z", "3", 4)));
        h.fakeCall(3, read("x"), 4, rangeOf(X));
        return undefined;
      },
      /call #6 .* saw "x"="1"@2 .* after call #5 .* had seen "x" missing/,
    ],
  };
  for (const [name, [make, message]] of Object.entries(invalidCases)) {
    it(`forbids ${name}`, () => {
      const h = withLease();
      const reference = make(h) ?? h.reference;
      assert.match(check(h, reference), message);
    });
  }

  it("detects a lease that expires before its TTL has elapsed, in a mutated random history", () => {
    let moved = 0;
    for (let seed = 1; seed <= 50; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 600, clients: 4 });
      const calls = history.calls.filter(({ request }) => request.type === "leaseRevoke");
      const at = reference.leases.findIndex(
        ({ id, revoked }) =>
          revoked !== null && !calls.some(({ request }) => request.type === "leaseRevoke" && request.id === id),
      );
      const lease = reference.leases[at];
      if (lease === undefined || lease.revoked === null) continue;
      moved += 1;
      const early = { ...lease, revoked: { ...lease.revoked, at: lease.granted.at + 1_000 * lease.ttl * 0.9 } };
      assert.notEqual(
        leaseSafety.check(history, { ...reference, leases: reference.leases.with(at, early) }),
        null,
        `seed ${seed}`,
      );
    }
    assert.ok(moved > 10, `only ${moved} histories`);
  });
});
