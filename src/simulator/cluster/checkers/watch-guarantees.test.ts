import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { WatchMessage, WatchRecord } from "../history.ts";
import { HistoryBuilder } from "./testing/history-builder.ts";
import { type RandomHistory, randomHistory } from "./testing/random-history.ts";
import { put, remove, txn } from "./testing/requests.ts";
import { watchGuarantees } from "./watch-guarantees.ts";

function check(h: HistoryBuilder): string {
  return watchGuarantees.check(h.history, h.reference)?.message ?? "fine";
}

/** Creates revisions 2 to 6: put `a`, put `b`, put `a` and `c` in one transaction, delete `a`, put `d`. */
function withChanges(): HistoryBuilder {
  const h = new HistoryBuilder();
  h.run(1, put("a", "1"));
  h.run(1, put("b", "2"));
  h.run(1, txn([], [put("a", "3"), put("c", "3")]));
  h.run(1, remove("a"));
  h.run(1, put("d", "5"));
  return h;
}

function createWatch(h: HistoryBuilder, more: Partial<Omit<WatchRecord, "messages">> = {}): WatchRecord {
  const watch = h.watch({ startRevision: 2, ...more });
  h.deliver(watch, { type: "created", revision: h.store.revision });
  return watch;
}

function deliverEvents(h: HistoryBuilder, watch: WatchRecord, from: number, to = from, revision = to): void {
  h.deliver(watch, { type: "events", revision, fragment: false, events: h.events(from, to) });
}

function progress(h: HistoryBuilder, watch: WatchRecord, revision: number): void {
  h.deliver(watch, { type: "progress", revision });
}

function cancel(h: HistoryBuilder, watch: WatchRecord, compactRevision: number): void {
  h.deliver(watch, { type: "canceled", revision: 0, compactRevision, reason: "" });
}

describe("watch guarantees: accepts valid streams", () => {
  const validCases: Record<string, (h: HistoryBuilder) => void> = {
    "all events in one message": (h) => deliverEvents(h, createWatch(h), 2, 6),
    "one message per revision, with progress messages in between": (h) => {
      const watch = createWatch(h);
      for (let revision = 2; revision <= 6; revision++) {
        deliverEvents(h, watch, revision);
        progress(h, watch, revision);
      }
    },
    "a watch that has received no events yet": (h) => void createWatch(h),
    "one revision in fragments": (h) => {
      const watch = createWatch(h, { startRevision: 4 });
      const [one, two] = h.events(4);
      h.deliver(watch, { type: "events", revision: 4, fragment: true, events: one ? [one] : [] });
      h.deliver(watch, { type: "events", revision: 4, fragment: false, events: two ? [two] : [] });
      deliverEvents(h, watch, 5, 6);
    },
    "only the events in the watched range": (h) => {
      const watch = createWatch(h, { key: "b", rangeEnd: "" });
      deliverEvents(h, watch, 3);
      progress(h, watch, 6);
    },
    "only the events that pass the filters": (h) => {
      const watch = createWatch(h, { noPut: true });
      deliverEvents(h, watch, 5);
      const other = createWatch(h, { key: "a", rangeEnd: "", noDelete: true });
      h.deliver(other, {
        type: "events",
        revision: 4,
        fragment: false,
        events: h.events(2, 4).filter(({ kv }) => kv.key === "a"),
      });
      progress(h, other, 6);
    },
    "only events after the watch's creation when there is no start revision": (h) => {
      const watch = createWatch(h, { startRevision: 0 });
      h.run(1, put("e", "6"));
      deliverEvents(h, watch, 7);
    },
    "events from a future start revision": (h) => {
      const watch = createWatch(h, { startRevision: 8 });
      h.run(1, put("e", "6"));
      h.run(1, put("e", "7"));
      deliverEvents(h, watch, 8);
    },
    "events with previous versions": (h) => {
      const watch = createWatch(h, { prevKv: true });
      const events = h.changes.flatMap((change) => change.events);
      h.deliver(watch, { type: "events", revision: 6, fragment: false, events });
    },
    "events without previous versions when those were compacted": (h) => {
      const watch = createWatch(h, { prevKv: true, startRevision: 4 });
      h.run(1, { type: "compact", revision: 4 });
      deliverEvents(h, watch, 4);
    },
    "cancellation when the start revision is compacted": (h) => {
      h.run(1, { type: "compact", revision: 4 });
      cancel(h, createWatch(h, { startRevision: 3 }), 4);
    },
    "cancellation before the watch was created": (h) => cancel(h, h.watch(), 0),
    "all events when the key is empty and the range has no end": (h) =>
      deliverEvents(h, createWatch(h, { key: "", rangeEnd: "\0" }), 2, 6),
  };
  for (const [name, make] of Object.entries(validCases)) {
    it(name, () => {
      const h = withChanges();
      make(h);
      assert.equal(check(h), "fine");
    });
  }

  it("accepts the watch streams of valid random histories", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 300, keys: 8 });
      assert.equal(watchGuarantees.check(history, reference)?.message, undefined, `seed ${seed}`);
    }
  });
});

describe("watch guarantees: detects violations", () => {
  const invalidCases: Record<string, [(h: HistoryBuilder) => void, RegExp]> = {
    "older revisions after newer ones": [
      (h) => {
        const watch = createWatch(h, { startRevision: 0 });
        h.run(1, put("e", "6"));
        h.run(1, put("e", "7"));
        deliverEvents(h, watch, 7, 8);
        h.deliver(watch, { type: "events", revision: 8, fragment: false, events: h.events(7) });
      },
      /not ordered: put "e"@7/,
    ],
    "a header whose revision decreases": [
      (h) => {
        const watch = createWatch(h);
        deliverEvents(h, watch, 2, 5);
        progress(h, watch, 4);
      },
      /not ordered: revision 4 came after everything up to 5/,
    ],
    "a duplicate event": [
      (h) => {
        const watch = createWatch(h);
        deliverEvents(h, watch, 2);
        deliverEvents(h, watch, 2);
      },
      /not unique: put "a"@2/,
    ],
    "a duplicate event within one message": [
      (h) => {
        const events = [...h.events(2), ...h.events(2)];
        h.deliver(createWatch(h), { type: "events", revision: 2, fragment: false, events });
      },
      /not unique: put "a"@2/,
    ],
    "a gap": [
      (h) => {
        const watch = createWatch(h);
        deliverEvents(h, watch, 2);
        deliverEvents(h, watch, 4);
      },
      /a gap: put "a"@4 "3" was delivered, but put "b"@3 "2" was not/,
    ],
    "a gap at the start": [(h) => deliverEvents(h, createWatch(h), 3), /a gap: .* put "a"@2 "1" was not/],
    "a gap in a revision": [
      (h) =>
        h.deliver(createWatch(h, { startRevision: 4 }), {
          type: "events",
          revision: 4,
          fragment: false,
          events: h.events(4).slice(1),
        }),
      /a gap: put "c"@4/,
    ],
    "a message with only half of a revision's events": [
      (h) =>
        h.deliver(createWatch(h, { startRevision: 4 }), {
          type: "events",
          revision: 4,
          fragment: false,
          events: h.events(4).slice(0, 1),
        }),
      /not atomic: the message has only the first 1 events of revision 4/,
    ],
    "progress between fragments": [
      (h) => {
        const watch = createWatch(h, { startRevision: 4 });
        h.deliver(watch, { type: "events", revision: 4, fragment: true, events: h.events(4).slice(0, 1) });
        progress(h, watch, 4);
      },
      /not atomic: progress came between/,
    ],
    "a progress message ahead of undelivered events": [
      (h) => progress(h, createWatch(h), 3),
      /not bookmarkable: progress reports 3, but put "a"@2/,
    ],
    "a header revision ahead of undelivered events": [
      (h) => deliverEvents(h, createWatch(h), 2, 2, 4),
      /not bookmarkable: the message's header reports 4, but put "b"@3/,
    ],
    "an event older than an earlier progress message": [
      (h) => {
        const watch = createWatch(h, { key: "b", rangeEnd: "" });
        deliverEvents(h, watch, 3);
        progress(h, watch, 6);
        deliverEvents(h, watch, 3, 3, 6);
      },
      /not ordered: put "b"@3/,
    ],
    "events from before the start revision": [
      (h) => deliverEvents(h, createWatch(h, { startRevision: 4 }), 3, 4),
      /not resumable: put "b"@3/,
    ],
    "events from before the watch's creation": [
      (h) => deliverEvents(h, createWatch(h, { startRevision: 0 }), 6),
      /not (ordered|unique)/,
    ],
    "events out of range": [
      (h) => deliverEvents(h, createWatch(h, { key: "b", rangeEnd: "" }), 2),
      /outside of the watch's range/,
    ],
    "a put despite the noPut filter": [(h) => deliverEvents(h, createWatch(h, { noPut: true }), 2), /filtered out/],
    "a delete despite the noDelete filter": [
      (h) => deliverEvents(h, createWatch(h, { noDelete: true, startRevision: 5 }), 5),
      /filtered out/,
    ],
    "an event with the wrong value": [
      (h) => {
        const events = h.events(2).map((event) => ({ ...event, kv: { ...event.kv, value: "x" } }));
        h.deliver(createWatch(h), { type: "events", revision: 2, fragment: false, events });
      },
      /put "a"@2 "x" was delivered, but revision 2 is put "a"@2 "1"/,
    ],
    "a revision that is not in the log": [
      (h) => {
        const events = h.events(6).map((event) => ({ ...event, kv: { ...event.kv, modRevision: 9 } }));
        h.deliver(createWatch(h), { type: "events", revision: 9, fragment: false, events });
      },
      /revision 9 was delivered, but the log ends at 6/,
    ],
    "an event newer than the header": [
      (h) => deliverEvents(h, createWatch(h), 2, 3, 2),
      /put "b"@3 "2" is newer than the header, 2/,
    ],
    "an event delivered before it was committed": [
      (h) => {
        const watch = createWatch(h, { startRevision: 0 });
        const timestamp = h.tick();
        h.run(1, put("e", "6"));
        watch.messages.push({ type: "events", timestamp, revision: 7, fragment: false, events: h.events(7) });
      },
      /revision 7 was delivered before it was committed/,
    ],
    "a previous version that was not requested": [
      (h) => {
        const events = h.changes[2]?.events ?? [];
        h.deliver(createWatch(h, { startRevision: 4 }), { type: "events", revision: 4, fragment: false, events });
      },
      /previous version, which was not requested/,
    ],
    "a wrong previous version": [
      (h) => {
        const events = (h.changes[2]?.events ?? []).map((event) => ({
          ...event,
          prevKv: event.prevKv && { ...event.prevKv, value: "x" },
        }));
        h.deliver(createWatch(h, { startRevision: 4, prevKv: true }), {
          type: "events",
          revision: 4,
          fragment: false,
          events,
        });
      },
      /with "a"="x"@2 .* as the previous version, but it was "a"="1"@2/,
    ],
    "a missing previous version": [
      (h) => deliverEvents(h, createWatch(h, { startRevision: 4, prevKv: true }), 4),
      /without a previous version, but it was "a"="1"@2/,
    ],
    "cancellation for a compaction that never happened": [
      (h) => cancel(h, createWatch(h), 4),
      /because 4 is compacted, but nothing was/,
    ],
    "cancellation with a higher compact revision than was committed": [
      (h) => {
        h.run(1, { type: "compact", revision: 3 });
        cancel(h, createWatch(h), 4);
      },
      /because 4 is compacted, but only 3 was/,
    ],
    "cancellation for a compaction that removed no revision that the watch needs": [
      (h) => {
        const watch = createWatch(h);
        deliverEvents(h, watch, 2, 4);
        h.run(1, { type: "compact", revision: 5 });
        cancel(h, watch, 5);
      },
      /but needs nothing that is older than 5/,
    ],
    "a message after the watch was canceled": [
      (h) => {
        const watch = createWatch(h);
        cancel(h, watch, 0);
        deliverEvents(h, watch, 2);
      },
      /"events" came after the watch was canceled/,
    ],
    "a message before the watch was created": [(h) => deliverEvents(h, h.watch(), 2), /before the watch was created/],
    "a second created message": [(h) => h.deliver(createWatch(h), { type: "created", revision: 6 }), /created twice/],
    "an events message with no events": [
      (h) => h.deliver(createWatch(h), { type: "events", revision: 2, fragment: false, events: [] }),
      /no event/,
    ],
  };
  for (const [name, [make, message]] of Object.entries(invalidCases)) {
    it(name, () => {
      const h = withChanges();
      make(h);
      assert.match(check(h), message);
    });
  }

  it("a violation at the end of a long watch stream is reported in at most 20 lines", () => {
    const h = withChanges();
    const watch = createWatch(h, { startRevision: 0 });
    for (let n = 0; n < 40; n++) {
      h.run(1, put("e", String(n)));
      if (n !== 38) deliverEvents(h, watch, h.store.revision);
    }
    const lines = check(h).split("\n");
    assert.match(lines[0] ?? "", /^the watch of client 1 at member 1 on \["a", "z"\) from its creation: a gap/);
    assert.ok(lines.length <= 20, `${lines.length} lines`);
  });
});

const messageMutations: Record<string, (messages: WatchMessage[], random: SeededRandom) => boolean> = {
  "a lost message": (messages, random) => {
    // Never drop the last message, because its loss cannot be distinguished from a delay.
    const at = pickEvents(messages.slice(0, -1), random);
    return (
      at >= 0 && messages.slice(at + 1).some(({ type }) => type !== "canceled") && messages.splice(at, 1).length > 0
    );
  },
  "a lost event": (messages, random) => {
    const at = pickEvents(messages, random);
    const message = messages[at];
    if (message?.type !== "events" || message.events.length < 2) return false;
    messages[at] = { ...message, events: message.events.toSpliced(random.below(message.events.length), 1) };
    return true;
  },
  "a repeated message": (messages, random) => {
    const at = pickEvents(messages, random);
    const message = messages[at];
    return message !== undefined && messages.splice(at, 0, message).length === 0;
  },
  "events in the wrong order": (messages, random) => {
    const at = pickEvents(messages, random);
    const message = messages[at];
    if (message?.type !== "events" || message.events.length < 2) return false;
    messages[at] = { ...message, events: message.events.toReversed() };
    return true;
  },
  "a progress message sent before its events": (messages, random) => {
    const at = pickEvents(messages, random);
    const message = messages[at];
    if (message?.type !== "events") return false;
    messages.splice(at, 0, { type: "progress", timestamp: message.timestamp, revision: message.revision });
    return true;
  },
};

function pickEvents(messages: readonly WatchMessage[], random: SeededRandom): number {
  const indexes = messages.flatMap(({ type }, at) => (type === "events" ? [at] : []));
  return indexes[random.below(Math.max(1, indexes.length))] ?? -1;
}

function mutateWatch({ history, reference }: RandomHistory, name: string, random: SeededRandom): RandomHistory | null {
  const watches = history.watches.map((watch) => ({ ...watch, messages: [...watch.messages] }));
  const isMutated = watches.some(({ messages }) => messageMutations[name]?.(messages, random) === true);
  return isMutated ? { history: { ...history, watches }, reference } : null;
}

describe("watch guarantees: mutated random histories", () => {
  for (const name of Object.keys(messageMutations)) {
    it(`detects ${name}`, () => {
      let found = 0;
      for (let seed = 1; seed <= 20; seed++) {
        const mutated = mutateWatch(randomHistory({ seed, calls: 300, keys: 8 }), name, new SeededRandom(seed));
        if (mutated === null) continue;
        found += 1;
        assert.notEqual(watchGuarantees.check(mutated.history, mutated.reference), null, `seed ${seed}`);
      }
      assert.ok(found > 10, `only ${found} histories`);
    });
  }
});
