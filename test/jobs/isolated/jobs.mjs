// The handler of most tests. Its input names a job, and may name a file in which the job records process IDs.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const kept = [];
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

const jobs = {
  echo: ({ value }) => value,
  healthy: ({ value }, { attempt }) => ({ value, attempt }),
  pid: () => process.pid,
  flags: () => [
    process.execArgv,
    process.getBuiltinModule("inspector").url() ?? null,
    typeof require,
    typeof process.send,
  ],
  block: () => block(),
  loop() {
    for (;;);
  },
  heap() {
    for (;;) kept.push(Array.from({ length: 10_000 }).fill(0.5));
  },
  buffers() {
    while (kept.push(Buffer.alloc(16 << 20, 1)) < 32) block(5);
    block();
  },
  leak: () => kept.push(Buffer.alloc(16 << 20, 1)) && process.pid,
  exit: () => process.exit(3),
  kill: () => process.kill(process.pid, "SIGKILL"),
  uncaught: () => new Promise(() => void Promise.reject(new Error("stray"))),
  async gated({ file }) {
    while (!existsSync(`${file}.open`)) await sleep(10);
    return "passed";
  },
  async cooperative({ file }, task) {
    const aborted = once(task.signal, "abort");
    await task.guard.put(file, "listening");
    await aborted;
    appendFileSync(`${file}.reason`, task.signal.reason.code);
  },
  async context(_, task) {
    if (task.state === null) {
      await task.checkpoint({ page: 2 });
      process.exit(1);
    }
    task.log("page", task.state, 1n);
    task.effect("effect", "committed");
    await task.guard.put("guarded", "written");
    return [task.id, task.attempt, typeof task.fence, task.state, await task.dependencies()];
  },
  reports(input, task) {
    for (let done = 1; done <= 150; done++) task.progress(done);
    return jobs.gated(input);
  },
  keep: (_, task) => kept.push(task),
  late() {
    kept[0].log("late");
    return kept[0].progress(1).catch(({ code }) => code);
  },
  async inStep({ value }, step) {
    step.log("inside");
    step.effect(`step/${value}`, "committed");
    await step.publish("last", value);
    await step.append("all", value);
    return 2 * value;
  },
  async pipe({ hangs }, step) {
    async function* parts() {
      yield* ["a", "b\ud83d", "\ude00"];
      if (hangs) await new Promise(() => undefined);
    }
    return await step.pipe("out", parts());
  },
  error() {
    const error = new RangeError("outer", { cause: new AggregateError([new Error("inner")], "all") });
    throw Object.assign(error, { name: "HttpError", code: 429, body: { a: [1] }, request: new URL("a:secret"), error });
  },
  async final() {
    const { NonRetryableError } = await import("../../../src/work/handlers/non-retryable.ts");
    throw new NonRetryableError("never again");
  },
  async snooze({ value }, task) {
    const { SnoozeError } = await import("../../../src/client/context/snooze.ts");
    if (task.state !== null) return task.attempt;
    await task.checkpoint("snoozed");
    if (value === "thrown") throw new SnoozeError(1);
    return new SnoozeError(1);
  },
  toJson: () => ({ url: new URL("a:b"), user: { password: "secret", toJSON: () => "Ada" } }),
  function: () => ({ items: [() => 1] }),
  step: (_, task) => task.step("a", () => 1),
  effects: (_, task) => ["1", "2"].map((value) => task.effect("twice", value)),
};

export default function run(input, context) {
  const helpers = (input.helpers ?? []).map((options) => spawn("sleep", ["600"], { ...options, stdio: "ignore" }));
  if (input.file) appendFileSync(input.file, [process, ...helpers].map(({ pid }) => `${pid}\n`).join(""));
  return jobs[input.job](input, context);
}
