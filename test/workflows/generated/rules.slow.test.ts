/** Proves each rule: a plan passes on the library, and breaks the rule once a bug is planted in the task's context. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { compare } from "./compare.ts";
import { loadLibrary } from "./library.ts";
import { RULES, violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";

process.removeAllListeners("warning");
const library = await loadLibrary();

let labels = 0;
const node = (kind, fields = {}) => ({ kind, label: labels++, name: "a", ...fields });
const step = (fields = {}) => node("step", fields);
/** Suspends the task, so that the handler is replayed. */
const pause = () => node("sleep", { ms: 300 });
const caught = (body, fields = {}) => node("try", { body: [body], recovery: [], ...fields });
const from = step({ name: "first", hasEffect: true });
const retriedFrom = (...script) => ({
  script: [from, ...script, node("throw", { fails: "until retry" })],
  retries: [{ from: from.label }],
});
const twoReceives = { script: [node("receive"), node("receive")], earlyMessages: ["a", "a", "a"] };
const cancelled = {
  script: [node("onCancel"), node("onCancel"), step(), node("sleep", { ms: 5_000 })],
  faults: [{ kind: "cancel", atCall: 4, delayMs: 100 }],
};

const forgetsSteps = (task, { runs }) => ({ step: (name, run) => task.step(name + runs.length, run) });
const repeatsSteps = (task, { runs }) => ({
  step: (name, run) =>
    task.step(name, run).then((stored) => (runs.length > 1 ? run({ key: "k", attempt: 1 }) : stored)),
});
const forgetsErrors = (task, { runs }) => ({
  step: (...args) => task.step(...args).catch((error) => (runs.length > 1 ? null : Promise.reject(error))),
});
const inSteps = (changes) => (task, history) => ({
  step: (name, run, options) =>
    task.step(name, (given) => run(override(given, changes(task, history, given))), options),
});
const writesAtOnce = inSteps((task) => ({ effect: (key, value) => void task.guard.put(key, value) }));
const withAttempts = (attempts) => (task) => ({
  step: (name, run, options) => task.step(name, run, { ...options, attempts }),
});
const changes = (method, change) => (task, history) => ({
  [method]: async (...args) => change(await task[method](...args), history),
});
const skips = (method) => () => ({ [method]: () => undefined });

/** The finding, the plan, and the members of the context that have the bug. */
const PLANTED: [string, object, (task, history) => object][] = [
  ["once: a finished step ran again", { script: [step(), pause()] }, repeatsSteps],
  ["once: a discarded result was used", retriedFrom(), changes("step", (_, { executions }) => executions[0].id)],
  [
    "identity: a call got another's result",
    { script: [step(), step()] },
    changes("step", (_, { executions }) => executions[0].id),
  ],
  ["identity: a result changed", { script: [step(), pause()] }, repeatsSteps],
  [
    "identity: a key changed",
    { script: [step({ fails: 1 })], attempts: 2 },
    inSteps((_, { executions }) => ({ key: `k${executions.length}` })),
  ],
  ["identity: two steps shared a key", { script: [step(), step()] }, inSteps(() => ({ key: "k" }))],
  ["identity: a discarded step kept its key", retriedFrom(), inSteps(() => ({ key: "k" }))],
  [
    "identity: a call got another's error",
    { script: [caught(step({ fails: 1 })), caught(step())] },
    (task) => {
      let first;
      return { step: (...args) => (first ??= task.step(...args)) };
    },
  ],
  [
    "identity: a call had two children",
    { script: [node("call", { script: [] })] },
    (task) => ({ call: (...args) => task.call(...args).then(() => task.call(...args)) }),
  ],
  ["decisions: a decision changed", { script: [caught(step({ fails: 1 })), step(), pause()] }, forgetsErrors],
  [
    "decisions: the test of an error changed",
    { script: [caught(step({ fails: 1 }), { test: "code", otherwise: [] }), step(), pause()] },
    (task, { runs }) => ({
      step: (...args) =>
        task.step(...args).catch((error) => Promise.reject(runs.length > 1 ? new Error(error.message) : error)),
    }),
  ],
  [
    "decisions: the handler continued after an error of the library",
    { script: [caught(pause()), step()] },
    () => ({ sleep: () => Promise.reject(new Error("no connection")) }),
  ],
  ["effects: lost", { script: [step({ hasEffect: true })] }, inSteps(skips("effect"))],
  ["effects: lost", { script: [node("effect")] }, skips("effect")],
  ["effects: committed twice", retriedFrom(), writesAtOnce],
  [
    "effects: committed for a failed step",
    { script: [caught(step({ hasEffect: true, fails: 1, ms: 50 }))] },
    writesAtOnce,
  ],
  [
    "effects: committed for a task that is not done",
    { script: [step({ hasEffect: true }), step({ fails: 1 })] },
    writesAtOnce,
  ],
  [
    "effects: committed for an unfinished step",
    { script: [node("race", { branches: [[step({ hasEffect: true, ms: 900 })], [step({ ms: 50 })]] })] },
    writesAtOnce,
  ],
  [
    "effects: committed for a discarded step",
    retriedFrom(),
    inSteps((_, { executions }, given) => ({ effect: (key) => given.effect(key, executions[0].id) })),
  ],
  [
    "effects: committed for an earlier run",
    { script: [node("effect", { isPerAttempt: true }), step({ ms: 50 }), node("throw", { fails: 1 })], attempts: 2 },
    (task) => ({ effect: (key, value) => void task.guard.put(key, value) }),
  ],
  [
    "outputs: an append was repeated",
    { script: [node("append")] },
    (task) => ({ append: (...args) => task.append(...args).then(() => task.append(...args)) }),
  ],
  ["outputs: an append was lost", { script: [node("append")] }, skips("append")],
  ["outputs: an entry has the wrong source", { script: [step({ appends: true })] }, forgetsSteps],
  ["outputs: a step's entry was lost or repeated", { script: [step({ appends: true })] }, inSteps(skips("append"))],
  [
    "outputs: a publish was lost",
    { script: [node("publish"), node("publish")] },
    (task, { calls }) => ({ publish: (name) => task.publish(name, calls[0].at) }),
  ],
  ["messages: taken twice", twoReceives, changes("receive", () => "m0")],
  ["messages: taken, but still pending", twoReceives, changes("receive", () => "m2")],
  ["messages: lost", twoReceives, changes("receive", () => null)],
  ["messages: out of order", twoReceives, changes("receive", (id) => (id === "m0" ? "m1" : "m0"))],
  [
    "messages: moved to a wait that had ended",
    retriedFrom(node("receive", { timeoutMs: 50 }), node("receive", { sentAfterMs: 50 })),
    changes("receive", (id, { retries }) => (retries.length > 0 ? "m0" : id)),
  ],
  [
    "requests: an answer was lost",
    { script: [node("request", { name: "a?", body: [] })] },
    changes("receiveRequest", ({ value }) => ({ value, reply: () => undefined })),
  ],
  [
    "requests: the wrong answer",
    { script: [node("request", { name: "a?", body: [], refuses: true })] },
    changes("receiveRequest", ({ value, refuse }) => ({ value, refuse: () => refuse("other") })),
  ],
  ["attempts: a step had too many", { script: [step({ fails: "always", attempts: 2 })] }, withAttempts(3)],
  ["attempts: a step had too few", { script: [caught(step({ fails: "always", attempts: 2 }))] }, withAttempts(1)],
  [
    "attempts: a task had too many",
    { script: [step({ fails: 2 })], attempts: 2 },
    (task, { runs }) => ({
      step: (name) => task.step(name + runs.length, () => null).then(() => assert.ok(runs.length > 3)),
    }),
  ],
  ["cleanups: skipped", cancelled, skips("onCancel")],
  [
    "cleanups: out of order",
    cancelled,
    (task) => {
      const registered = [];
      return {
        onCancel: (name, run) => registered.push(run) && task.onCancel(name, (given) => registered.shift()(given)),
      };
    },
  ],
  ["cleanups: ran without a cancellation", { script: [node("onCancel"), step()] }, (task) => ({ onCancel: task.step })],
  ["outcome: a task did not end", { script: [pause()] }, (task) => ({ sleep: (name) => task.receive(name) })],
  ["outcome: an unexpected failure", { script: [pause()] }, (task) => ({ sleep: (name) => task.sleep(name, "soon") })],
  ["path: a changed path was reported", { script: [step(), pause()] }, forgetsSteps],
];

function override(context, members) {
  return new Proxy({}, { get: (_, name) => members[name] ?? context[name] });
}

const programs = PLANTED.map(([, program]) => ({ ...program }));
const plant = (task, history) => override(task, PLANTED[programs.indexOf(history.program)][2](task, history));
const correct = await runPrograms(library, programs);
const faulty = await runPrograms(library, programs, { plant });

for (const [index, [kind]] of PLANTED.entries()) {
  test(`planted bug ${index} is reported as "${kind}"`, () => {
    assert.deepEqual(violationsOf(correct[index]), []);
    const kinds = violationsOf(faulty[index]).map((finding) => finding.kind);
    assert.ok(kinds.includes(kind), [...kinds, ...faulty[index].trace].join("\n"));
  });
}

test("every rule has a planted bug, here or in refusals.slow.test.ts, or finds one of a release in cleanups.slow.test.ts or refunds.slow.test.ts", () => {
  const planted = [
    ...PLANTED.map(([kind]) => kind.split(":")[0]),
    "refusals",
    "errors",
    "locks",
    "unhandled",
    "snoozes",
    "cancellations",
    "refunds",
  ];
  assert.deepEqual(new Set(planted), new Set(Object.keys(RULES)));
});

async function compareWith(program, bug) {
  const planted = { plant: (task, history) => override(task, bug(task, history)) };
  const [[before], [after]] = [await runPrograms(library, [program]), await runPrograms(library, [program], planted)];
  assert.deepEqual(violationsOf(after), []);
  return await compare({ library, history: before }, { library, history: after, ...planted });
}

const raceOf = (...durations) => ({
  script: [node("race", { branches: durations.map((ms) => [step({ ms, hasEffect: true })]) })],
});

test("the comparison reports a change that breaks no rule", async () => {
  const waitsForAll = (task) => ({
    race: (members) => Promise.all(Object.values(members)).then(() => task.race(members)),
  });
  const { verdict, differences } = await compareWith(raceOf(5, 450), waitsForAll);
  assert.equal(verdict, "different");
  assert.match(differences.join(), /^only the release: warned with QUORATE_EFFECT_DROPPED,only the tree: the effect /);
});

test("the comparison accepts a change that one more write explains", async () => {
  const program = {
    script: [node("ifResult", { first: node("receive", { timeoutMs: 100, sentAfterMs: 120 }), body: [step()] })],
  };
  const isSlower = (task) => ({ receive: (name, { timeoutMs }) => task.receive(name, { timeoutMs: timeoutMs + 30 }) });
  assert.equal((await compareWith(program, isSlower)).verdict, "depends on timing");
});
