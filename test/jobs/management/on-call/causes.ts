/** Each cause of a wait: how to bring it about, and what the library and the front ends must say. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { snooze } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";

export const WAIT = { withinMs: 120_000 };
export const KEY = "<b>endpoint</b>/é 7";
const HOUR_MS = 3_600_000;
const UNTIL = Date.UTC(2999, 0, 1);
const RATE = { limit: 1, windowMs: HOUR_MS };

const block = (_, { signal }) => once(signal, "abort");
const reaches = (task, stage) =>
  eventually(`${task.id} is ${stage}`, async () => assert.equal((await task.status()).stage, stage), WAIT);
const submit = async (type, ids, options = {}) => {
  for (const id of ids) await type.submit(null, { id, ...options });
};
/** Starts a worker, and submits the task `first`, which gets as far as `stage`. */
const afterFirst = async (type, stage, options, handler = block) => {
  type.work(handler, { concurrency: 5 });
  await reaches(await type.submit(null, { id: "first", ...options }), stage);
};

/**
 * `arrange` leaves the task `held` waiting. In `sentence`, `[text]` links to a task, `{text}` to the key or the type, and
 * `@` is a time. `endsWithinMs` takes the place of an `until` that is an estimate.
 */
export const CAUSES = {
  "a paused key": {
    arrange: async (type) => {
      await type.setLimits(KEY, { pausedUntil: UNTIL });
      await submit(type, ["a", "b", "c", "d", "e", "held", "later"], { key: KEY });
    },
    heldBy: { cause: "pause", scope: "key", until: UNTIL, tasks: ["a", "b", "c"], ahead: 5 },
    sentence: "key {key} is paused until @; behind [a], [b], [c] and 2 more",
  },
  "a paused key whose first task keeps its slot": {
    options: { perKey: { concurrency: 1, holdWhileWaiting: true } },
    arrange: async (type) => {
      type.work(async () => {
        await type.setLimits(KEY, { pausedUntil: UNTIL });
        throw snooze(1);
      });
      await submit(type, ["held", "later"], { key: KEY });
    },
    heldBy: { cause: "pause", scope: "key", until: UNTIL, tasks: [], ahead: 0 },
    sentence: "key {key} is paused until @",
  },
  "a paused type": {
    arrange: async (type) => {
      await type.pause();
      await submit(type, ["held"]);
    },
    heldBy: { cause: "pause", scope: "type", tasks: [], ahead: 0 },
    sentence: "type {type} is paused until it is resumed",
  },
  "a key's concurrency": {
    options: { perKey: { concurrency: 1 } },
    arrange: async (type) => {
      await afterFirst(type, "running", { key: KEY });
      await submit(type, ["second", "held", "later"], { key: KEY });
    },
    heldBy: { cause: "concurrency", scope: "key", limit: 1, tasks: ["first", "second"], ahead: 2 },
    sentence: "key {key} is at its concurrency limit of 1; behind [first] and [second]",
  },
  "a type's concurrency": {
    options: { perType: { concurrency: 1 } },
    arrange: async (type) => {
      await afterFirst(type, "running", {});
      await submit(type, ["held"]);
    },
    heldBy: { cause: "concurrency", scope: "type", limit: 1, tasks: ["first"], ahead: 1 },
    sentence: "type {type} is at its concurrency limit of 1; behind [first]",
  },
  "a key's own rate": {
    arrange: async (type) => {
      await type.setLimits(KEY, { rate: RATE });
      await afterFirst(type, "done", { key: KEY }, () => undefined);
      await submit(type, ["second", "held"], { key: KEY });
    },
    heldBy: { cause: "rate", scope: "key", ...RATE, tasks: ["second"], ahead: 1 },
    endsWithinMs: HOUR_MS,
    sentence: "key {key} is at its rate limit of 1 in 1h until @; behind [second]",
  },
  "a type's rate": {
    options: { perType: { rate: RATE } },
    arrange: async (type) => {
      await afterFirst(type, "done", {}, () => undefined);
      await submit(type, ["held"]);
    },
    heldBy: { cause: "rate", scope: "type", ...RATE, tasks: [], ahead: 0 },
    endsWithinMs: HOUR_MS,
    sentence: "type {type} is at its rate limit of 1 in 1h until @",
  },
  dependencies: {
    arrange: async (type) => {
      await afterFirst(type, "done", {}, () => undefined);
      await submit(type, ["a", "b"], { delayMs: HOUR_MS });
      await submit(type, ["held"], { after: ["first", "a", "b"].map((id) => type.handle(id)) });
    },
    heldBy: { cause: "dependencies", tasks: ["a", "b"], ahead: 2 },
    sentence: "its dependencies have not finished: [a] and [b]",
  },
  "no worker": {
    arrange: (type) => submit(type, ["held"]),
    heldBy: { cause: "noWorker", tasks: [], ahead: 0 },
    sentence: "no worker of type {type} is taking tasks",
  },
};

/** Returns a pattern for a sentence, as a front end words its parts. */
export function patternOf(sentence, { task, key, type, time }) {
  const parts = sentence.split(/(\[\w+\]|\{\w+\}|@)/).map((part) => {
    if (part === "@") return time;
    return RegExp.escape({ "{key}": key, "{type}": type }[part] ?? part.replace(/^\[(\w+)\]$/, (_, id) => task(id)));
  });
  return parts.join("");
}
