/**
 * What a task does after each event of its attempt's life cycle. `task-life-cycle.soak.test.ts` changes each action, and
 * expects the test of that name to fail.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, NonRetryableError, QuorateError, snooze } from "../../src/core.ts";
import { attemptOf } from "../../src/work/tasks/worker/attempt/handler-context.ts";
import { never, setUpHandler } from "../workflows/handler-fixture.ts";
import { addClient } from "./program.ts";

const HOUR_MS = 3_600_000;
const errorWith = (code) => new QuorateError(code, GrpcStatus.unavailable, "injected");
const fail = () => Promise.reject(new Error("broken"));
const LAST = { attempts: 1 };
const REQUEUE = { attempts: 1, onShutdown: "requeue" };
const close = ({ q }) => q.close();
const drain = ({ worker }) => worker.drain({ timeoutMs: 1_000 }).catch(() => undefined);

function loseWrite(task) {
  attemptOf(task).delivery.writeMove = () => Promise.reject(errorWith("OUTCOME_UNKNOWN"));
  return task.step("a", () => 1);
}

/** `first` is the first run, and `later` any other, which returns by default. `expected` has the stage, and the attempt number of each run. */
const CASES = {
  return: { first: () => 1, expected: "done 1" },
  continue: { first: (task) => task.continueWith("next"), expected: "done 1 next:1" },
  snooze: { first: () => snooze(HOUR_MS), expected: "delayed 1" },
  suspend: { first: (task) => task.receive("never"), expected: "suspended 1" },
  throw: { first: fail, expected: "backingOff 1" },
  "throw last": { first: fail, options: LAST, expected: "failed 1" },
  throwFinal: { first: () => Promise.reject(new NonRetryableError("broken")), expected: "failed 1" },
  throwStored: { first: (task) => task.step("a", fail, { attempts: 1 }), expected: "failed 1" },
  throwInBatch: { first: fail, isBatch: true, expected: "done 1 1" },
  "throwInBatch last": { first: fail, isBatch: true, options: LAST, expected: "failed 1" },
  undecryptable: { first: (task) => attemptOf(task).abort(errorWith("DECRYPTION_FAILED")), expected: "failed 1" },
  postpone: { first: (task) => attemptOf(task).postpone(errorWith("CHANGED_PATH"), HOUR_MS), expected: "delayed 1" },
  abort: { options: { runMs: 100 }, expected: "backingOff 1" },
  "abort last": { options: { ...LAST, runMs: 100 }, expected: "failed 1" },
  "abort batch": { options: { runMs: 100 }, isBatch: true, expected: "done 1 2" },
  deadline: { options: { deadlineMs: 100 }, expected: "failed 1" },
  cancel: { act: ({ handle }) => handle.cancel(), expected: "cancelled 1" },
  handOver: {
    first: async (task, { pause }) => {
      await task.step("a", () => pause(1_500));
      await task.step("b", never);
    },
    later: (task) => task.step("a", never).then(() => task.step("b", () => null)),
    act: drain,
    expected: "done 1 1",
  },
  drainTimeout: { options: REQUEUE, act: drain, expected: "done 1 1" },
  shortGrace: { options: REQUEUE, act: close, expected: "done 1 1" },
  longGrace: { act: close, expected: "done 1 1" },
  "longGrace last": { options: LAST, act: close, expected: "failed 1" },
  storeError: { first: loseWrite, expected: "done 1 1" },
  "storeError last": { first: loseWrite, options: LAST, expected: "failed 1" },
  lose: { first: (task) => attemptOf(task).delivery.claim.session.close().then(never), expected: "done 1 2" },
};

for (const [title, { first = never, later, options, isBatch, act, expected }] of Object.entries(CASES)) {
  test(title, async () => {
    const client = setUpHandler();
    const { world, run, name } = client;
    const [own, other] = [client, addClient(world)].map(({ q }) =>
      q.tasks.type(name, { retry: () => HOUR_MS, ...options }),
    );
    const handle = await run(other.submit(""));
    if (isBatch) await run(other.submit(""));
    const runs = [];
    const handler = (input, task) => {
      if (task.id === handle.id && runs.push(`${input && `${input}:`}${task.attempt}`) === 1)
        return first(task, client);
      return later?.(task);
    };
    const batchHandler = (tasks) => handler("", tasks.find(({ id }) => id === handle.id) ?? tasks[0]);
    const worker = isBatch
      ? own.workBatch(batchHandler, { size: 2, maxWaitMs: 200, sharedStarts: true })
      : own.work(handler);
    worker.on("failed", () => undefined);
    await world.advance(1_000);
    if (act !== undefined) await run(act({ ...client, worker, handle }));
    other.work(handler);
    await world.advance(10_000);
    const { stage, errors } = await run(handle.status({ details: true }));
    assert.equal([stage, ...runs].join(" "), expected);
    // A failure yields to a cancellation request, so only its error would show it.
    if (stage === "cancelled") assert.deepEqual(errors, []);
    assert.equal(worker.counts.retried > 0, ["throw", "abort", "abort batch"].includes(title));
  });
}
