/** Concurrent submissions keep their order only while their paths await equally often. This compares generated mixtures. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { LATEST, missingHistory } from "../releases.ts";
import { loadVersions, record } from "./recorder.ts";

const [FIRST, COUNT] = (process.env.QUORATE_SEEDS ?? "1:40").split(":").map(Number);
const schemaOf = (validate) => ({ "~standard": { version: 1, vendor: "test", validate } });
const TYPES = [
  {},
  { maxLength: 1_000 },
  { perKey: { maxLength: 1_000 } },
  { schema: schemaOf((value) => ({ value })) },
  { schema: schemaOf(async (value) => ({ value })) },
];

function programOf(seed) {
  return async ({ producer, see, staging, wait }) => {
    const random = new SeededRandom(seed);
    const pick = (choices) => choices[random.below(choices.length)];
    const job = producer.tasks.type("job", pick(TYPES));
    let calls = 0;
    const plain = () => pick([{}, {}, { id: `${random.below(20)}` }, { key: "k" }, { priority: 1 }, { delayMs: 500 }]);
    const any = () => {
      const key = pick(["a", "b"]);
      return pick([
        plain(),
        plain(),
        { queueMs: 60_000 },
        { timeoutMs: 60_000 },
        { after: [{ type: "job", id: "other" }] },
        { debounce: { key, windowMs: 1_000 } },
        { debounce: { key, windowMs: 1_000, collect: { maxItems: 3 } } },
        { unique: { key, until: "finished" } },
        { unique: { key, until: "finished", onConflict: "replace" } },
      ]);
    };
    const list = (options) => Array.from({ length: 1 + random.below(4) }, () => ({ input: [calls++], ...options() }));
    const origins = [
      () => job.submit([calls++], plain()),
      () => job.submit([calls++], any()),
      () => job.submit([calls++], any()),
      () => job.submitAll(list(plain)),
      () => job.submitAll(list(any)),
      () => job.joinTransaction(() => staging).submit([calls++], plain()),
      () => job.handle(pick(["m", "n"])).send("go", calls, { start: { input: [calls++] } }),
    ];
    const pending = [];
    for (let count = 0; count < 24; count++) {
      pending.push(see(pick(origins)()));
      await pick(
        [() => null, () => wait(random.below(4)), () => pending.at(-1)].slice(0, random.below(4) === 0 ? 3 : 1),
      )();
      while (random.below(2) === 0) pending.push(see(pick(origins)()));
    }
    await Promise.all(pending);
  };
}

test(`mixed concurrent submissions are stored in the same order as by ${LATEST}`, {
  skip: missingHistory(LATEST),
}, async () => {
  const [released, current] = await loadVersions();
  for (let seed = FIRST; seed < FIRST + COUNT; seed++) {
    const options = { isTraced: seed % 4 === 0 };
    const writesOf = async (library) => {
      const { requests, ...rest } = await record(library, programOf(seed), options);
      return { seed, writes: requests.filter((text) => text.includes('"type":"put"')), ...rest };
    };
    const expected = await writesOf(released);
    assert.ok(expected.outcomes.length >= 24 && expected.writes.length > 0);
    assert.deepEqual(await writesOf(current), expected);
  }
});
