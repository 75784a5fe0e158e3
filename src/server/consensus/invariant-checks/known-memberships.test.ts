import assert from "node:assert/strict";
import { it } from "node:test";
import { createMembership, emptyMembership, type Membership } from "../membership.ts";
import { FakeCluster, initialMembership } from "../testing/fake-engines.ts";
import { command, membershipEntry } from "../testing/raft-harness.ts";
import { knownMemberships } from "./known-memberships.ts";

it("knownMemberships() returns the active membership and any uncommitted memberships in the log", () => {
  const engine = new FakeCluster().engine(1n);
  const next = createMembership([1n, 2n]);
  engine.log.push(command(1, 2), membershipEntry(1, 3, next), command(1, 4));
  const knownAt = (commit: number, membership: Membership): Membership[] => {
    engine.status = { ...engine.status, commit, membership, lastIndex: 4 };
    return knownMemberships(engine);
  };
  assert.deepEqual(knownAt(1, initialMembership), [initialMembership, next]);
  assert.deepEqual(knownAt(3, next), [next]);
  assert.deepEqual(knownAt(3, emptyMembership), []);
});
