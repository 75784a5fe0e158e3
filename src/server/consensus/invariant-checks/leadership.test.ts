/** The properties of elections and of who leads: each is seen to be violated where it is. */
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import { hardState, noop, snapshotAt, Theatre, violates } from "../testing/fake-engines.ts";

/** A group of one. */
function alone(): Theatre {
  const t = new Theatre([]);
  t.start(1n, { snapshot: snapshotAt(1, 1, createMembership([1n])), state: hardState({ epoch: 1 }) });
  return t;
}

describe("election safety", () => {
  it("two members lead an epoch", () => {
    const t = new Theatre();
    t.lead(1n, 2);
    t.lead(2n, 3);
    violates("election safety", /member 3 leads epoch 2, which member 1 has led/, () => t.lead(3n, 2));
  });

  it("a member leads an epoch again in a later life", () => {
    const t = new Theatre();
    t.lead(1n, 2);
    t.start(1n, { entries: [...t.puppet(1n).log], state: hardState({ epoch: 2, vote: 1n }) }, { epoch: 2 });
    violates("election safety", /again/, () => t.lead(1n, 2));
  });
});

describe("elected by a quorum", () => {
  it("a leader has too few votes on disk", () => {
    const t = new Theatre();
    violates("elected by a quorum", /epoch 2, for which 1 voted on disk: no quorum of voters 1,2,3/, () =>
      t.lead(1n, 2, [1n]),
    );
  });

  it("votes for another, or in another epoch, do not count", () => {
    const t = new Theatre();
    t.vote(2n, 2, 2n);
    t.vote(3n, 1, 1n);
    violates("elected by a quorum", /for which 1 voted/, () => t.lead(1n, 2, [1n]));
  });

  it("a vote counts though its disk is lost afterwards", () => {
    const t = new Theatre();
    t.vote(2n, 2, 1n);
    t.properties.lost(2n);
    t.start(2n, {}, { commit: 0, epoch: 0 });
    t.lead(1n, 2, [1n]);
  });
});

describe("a leader hears a quorum", () => {
  const hello = { type: "voteResponse", granted: false } as const;

  it("it hears nobody and goes on", () => {
    const t = new Theatre();
    t.lead(1n, 2);
    t.wait(1n, 4_000);
    violates("a leader hears a quorum", /still leads epoch 2, having heard no quorum for \d+ ms/, () =>
      t.wait(1n, 1_200),
    );
  });

  it("two of four are none", () => {
    const t = new Theatre();
    t.step(1n, { membership: createMembership([1n, 2n, 3n, 4n]) });
    t.lead(1n, 2);
    const listen = (from: readonly bigint[]): void => {
      for (let i = 0; i < 20; i++) {
        for (const id of from) t.tell(id, 1n, 2, hello);
        t.wait(1n, 500);
      }
    };
    listen([2n, 3n]);
    violates("a leader hears a quorum", /heard no quorum/, () => listen([3n]));
  });

  it("while it stands still no time passes for it", () => {
    const t = new Theatre();
    t.lead(1n, 2);
    t.now += 100_000;
    t.wait(1n, 3_500);
  });
});

describe("a hand-over ends", () => {
  it("one that lasts", () => {
    const t = alone();
    t.lead(1n, 2);
    t.step(1n, { transferee: 2n });
    t.wait(1n, 3_000);
    t.step(1n, { transferee: 3n });
    t.wait(1n, 3_000);
    violates("a hand-over ends", /hands epoch 2 to 3 for \d+ ms/, () => t.wait(1n, 1_500));
  });
});

describe("a leader with a stalled disk resigns", () => {
  it("a write does not end, and it leads on", () => {
    const t = new Theatre();
    t.lead(1n, 2);
    t.write(1n, [noop(2, 2)]);
    violates("a leader with a stalled disk resigns", /has not finished write 2 for \d+ ms/, () => {
      for (let i = 0; i < 20; i++) {
        t.tell(3n, 1n, 2, { type: "voteResponse", granted: false });
        t.wait(1n, 500);
      }
    });
  });

  it("nobody else could work without it", () => {
    const t = alone();
    t.lead(1n, 2);
    t.write(1n, [noop(2, 2)]);
    t.wait(1n, 20_000);
  });
});

describe("one vote an epoch", () => {
  it("a member votes twice, in one life or in two", () => {
    const t = new Theatre();
    const state = hardState({ epoch: 2, vote: 1n });
    t.store(3n, [], { state });
    t.tell(3n, 1n, 2, { type: "voteResponse", granted: true });
    t.start(3n, { entries: [...t.puppet(3n).log], state }, { epoch: 2 });
    const message = t.message(2n, 2, { type: "voteResponse", granted: true });
    violates("one vote an epoch", /votes for 2 in epoch 2, in which it voted for 1/, () =>
      t.properties.sent(3n, message),
    );
  });
});
