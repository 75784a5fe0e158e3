/** Shows that the rules `refusals` and `errors` detect planted bugs, and accept these correct plans. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";

process.removeAllListeners("warning");
const library = inMemory(await loadMemoryLibrary());

const step = (fields = {}) => ({ kind: "step", label: 1, name: "a", ...fields });
const caught = (body, fields = {}) => ({ kind: "try", label: 0, body: [body], recovery: [], otherwise: [], ...fields });
const withStep = (replace) => (task) =>
  Object.create(task, { step: { value: (name, run) => replace(task, name, run) } });
const writesOnTask = withStep((task, name) => task.step(name, () => task.effect("key", "value")));
const onError = (change) =>
  withStep((task, name, run) => task.step(name, run).catch((error) => Promise.reject(change(error))));

const BUGS: [string, object, unknown][] = [
  ["refusals: an explicit program was refused", { script: [step()], isExplicit: true }, writesOnTask],
  ["refusals: without a reason", { script: [step()] }, writesOnTask],
  [
    "refusals: a catch handled one",
    { script: [caught(step({ fails: 1 }))] },
    onError(() => new Error("planted (the handler cannot catch this error)")),
  ],
  [
    "errors: a catch took the wrong branch (listed)",
    { script: [caught(step({ fails: 1, error: "listed" }), { test: "listed" })] },
    onError(({ message }) => new Error(message)),
  ],
  [
    "errors: a catch took the wrong branch (unlisted)",
    { script: [caught(step({ fails: 1, error: "unlisted" }), { test: "unlisted" })] },
    onError(({ message }) => new Error(message)),
  ],
  [
    "errors: a catch took the wrong branch (headers)",
    { script: [caught(step({ fails: 1, error: "headers" }), { test: "headers" })] },
    onError(({ message }) => new Error(message)),
  ],
  [
    "errors: a correct program got a warning",
    { script: [caught(step({ fails: 1, error: "unlisted" })), { kind: "sleep", label: 2, name: "b", ms: 500 }] },
    onError((error) => (error instanceof RangeError ? null : error)),
  ],
  [
    "unhandled: a failure was lost",
    {
      script: [caught({ kind: "later", label: 2, first: step({ fails: 1 }), body: [step({ label: 3, fails: 1 })] })],
    },
    withStep((task, name, run) => {
      const promise = task.step(name, run);
      promise.catch(() => null);
      return promise;
    }),
  ],
  [
    "locks: never released",
    { script: [step({ fails: "always" })], locked: [1], faults: [{ kind: "cancel", atCall: 1, delayMs: 100 }] },
    withStep(() => new Promise(() => undefined)),
  ],
  [
    "attempts: a step had too few",
    { script: [caught(step({ fails: 1 }))], attempts: 2 },
    withStep((task, name, run) => task.step(name, run, { attempts: 1 })),
  ],
];

for (const [kind, program, plant] of BUGS) {
  test(`a planted bug is reported as "${kind}"`, async () => {
    const kindsWith = async (options) => {
      const [history] = await runPrograms(library, [program], options);
      return violationsOf(history).map((finding) => finding.kind);
    };
    assert.deepEqual(await kindsWith({}), []);
    assert.ok((await kindsWith({ plant })).includes(kind));
  });
}

const lostRace = {
  script: [
    {
      kind: "all",
      label: 0,
      branches: [
        [
          {
            kind: "race",
            label: 1,
            branches: [
              [{ kind: "receive", label: 2, name: "b", sentAfterMs: 431 }],
              [{ kind: "step", label: 3, name: "a" }],
            ],
          },
        ],
        [
          {
            kind: "try",
            label: 4,
            body: [{ kind: "step", label: 5, name: "write" }],
            finalizer: [{ kind: "step", label: 6, name: "n6" }],
          },
        ],
      ],
    },
  ],
  faults: [{ kind: "kill", atCall: 4 }],
  retries: [{ from: 3 }],
  isExplicit: true,
};
const PLANS = {
  "after a crash, the loser of task.race takes no late message": lostRace,
  "nor does the loser of Promise.race": {
    ...JSON.parse(JSON.stringify(lostRace).replace('"race",', '"race","isImplicit":true,')),
    isExplicit: false,
  },
  "after a crash, an open receive that has lost no race takes its message": {
    script: [
      {
        kind: "try",
        label: 0,
        body: [{ kind: "step", label: 1, name: "n1" }],
        finalizer: [{ kind: "step", label: 2, name: "n2", fails: "until retry" }],
      },
      {
        kind: "map",
        label: 3,
        count: 2,
        body: [
          { kind: "receive", label: 4, name: "n4" },
          { kind: "receive", label: 5, name: "n5" },
        ],
      },
    ],
    faults: [{ kind: "kill", atCall: 5 }],
    retries: [{}, { from: 1 }],
    isExplicit: true,
  },
  "a refusal is no suspension, so a retry may repeat a failure that nothing has followed": {
    script: [
      {
        kind: "map",
        label: 1,
        count: 2,
        body: [
          {
            kind: "try",
            label: 2,
            body: [{ kind: "step", label: 4, name: "a", fails: "always" }],
            recovery: [{ kind: "receive", label: 5, name: "b" }],
          },
        ],
      },
    ],
    retries: [{}],
  },
  "a failure whose await is skipped fails its task": {
    script: [
      {
        kind: "try",
        label: 6,
        body: [
          {
            kind: "later",
            label: 8,
            first: { kind: "step", label: 9, name: "n9", fails: "always" },
            body: [{ kind: "step", label: 10, name: "n10", fails: "always" }],
          },
        ],
        recovery: [],
      },
    ],
  },
  "an effect after a timeout restarts a handler that then rethrows": {
    script: [
      {
        kind: "try",
        label: 0,
        body: [{ kind: "step", label: 2, name: "n2", fails: "until retry", error: "timeout" }],
        recovery: [{ kind: "effect", label: 8 }],
        rethrows: true,
      },
    ],
  },
  "appends can share a name": {
    script: [
      {
        kind: "map",
        label: 4,
        count: 2,
        body: [
          {
            kind: "try",
            label: 5,
            body: [
              { kind: "step", label: 6, name: "b", fails: 2, onlyIn: 0 },
              { kind: "append", label: 7, name: "a" },
            ],
            recovery: [{ kind: "step", label: 10, name: "n10" }],
            rethrows: true,
          },
        ],
      },
    ],
    retries: [{}, {}],
  },
};

for (const [title, program] of Object.entries(PLANS)) {
  test(title, async () => {
    const [history] = await runPrograms(library, [program]);
    assert.deepEqual(violationsOf(history), []);
  });
}
