import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { createMembership, hasQuorum } from "../membership.ts";
import { isQuorum } from "./quorum.ts";

const ids = fc.uniqueArray(fc.bigInt(1n, 7n), { maxLength: 6 });

describe("isQuorum", () => {
  it("agrees with the engines' hasQuorum", async () => {
    await fc.assert(
      fc.property(
        fc.uniqueArray(fc.bigInt(1n, 7n), { minLength: 1, maxLength: 6 }),
        ids,
        ids,
        (voters, outgoing, agreeing) => {
          const membership = { ...createMembership(voters), outgoing };
          const agrees = (id: bigint): boolean => agreeing.includes(id);
          assert.equal(isQuorum(membership, agrees), hasQuorum(membership, agrees));
        },
      ),
    );
  });

  it("is false if one of two voters agrees, and true if two of three agree", () => {
    const [two, three] = [createMembership([1n, 2n]), createMembership([1n, 2n, 3n])];
    assert.equal(
      isQuorum(two, (id) => id === 1n),
      false,
    );
    assert.equal(
      isQuorum(three, (id) => id !== 3n),
      true,
    );
  });
});
