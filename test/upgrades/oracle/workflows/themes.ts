/** Draws programs around one rule, which needs more coincidences than a generated workflow has. */
import type { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import type { Awaitable, Instruction, Script } from "../../../../src/simulator/cluster/steps/script.ts";
import type { Action } from "./actions.ts";
import { drawCall } from "./draw.ts";
import type { Call, Scenario } from "./scenario.ts";

/** Creates instructions with increasing labels. */
class Writer {
  readonly #random: SeededRandom;
  #labels = 0;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  one<Kind extends Instruction["kind"]>(kind: Kind, fields: object): Instruction & { kind: Kind } {
    return { kind, label: this.#labels++, ...fields } as Instruction & { kind: Kind };
  }

  child(name: string, script: Script = []): Awaitable {
    return this.one("call", { name, type: "child", script });
  }

  /** Returns the script, or an empty one. */
  maybe(probability: number, ...script: Script): Script {
    return this.#random.bernoulli(probability) ? script : [];
  }
}

/** A step in `catch` shares its function with a cleanup, and the workflow is cancelled after it or during it. */
export function drawRefund(random: SeededRandom): Pick<Scenario, "script" | "calls"> {
  const w = new Writer(random);
  const kind = pick(random, ["step", "step", "call", "publish"] as const);
  const helper = () => w.maybe(0.7, kind === "call" ? w.child("status") : w.one(kind, { name: "status" }));
  const failure = w.one("step", { name: "ship", fails: "always", error: "nonRetryable" });
  const [cleanup, undo] = [w.one("onCancel", { name: "undo" }), w.one("step", { name: "undo" })];
  const rethrows = random.bernoulli(0.4);
  const caught = w.one("try", { body: [failure], recovery: [undo, ...helper()], ...(rethrows && { rethrows }) });
  const wait = w.one("sleep", { name: "wait", ms: 2_500 });
  const work = [...helper(), w.one("step", { name: "do" }), caught, wait];
  const loop = (body: Script) => w.one("loop", { count: 2, body });
  const script = pick(random, [
    [cleanup, ...work],
    [cleanup, ...work],
    [cleanup, loop(work)],
    [loop([cleanup, ...work])],
  ]);
  const afterFailure: Action[] = ["order.cancel({ keepSteps })", "orders.cancelAll({ failed, keepSteps })"];
  const isRepeated = script.at(-1) !== wait && random.bernoulli(0.6);
  const point = { after: pick(random, [wait, wait, failure, undo]).label, ...(isRepeated && { isRepeated }) };
  const action = pick<Action>(random, rethrows ? afterFailure : ["order.cancel()", "orders.cancelAll()"]);
  return {
    script,
    calls: [{ label: 1, ...(!rethrows && point), delayMs: pick(random, [0, 1_000]), actions: [action] }],
  };
}

/** A group races against a time limit. Its parent may be busy or stopped while both end. */
export function drawRacedGroup(random: SeededRandom, canStop: boolean): Scenario {
  const w = new Writer(random);
  const fails = random.bernoulli(0.2) && { fails: "until retry", error: "nonRetryable" };
  const member = w.one(pick(random, ["step", "sleep"] as const), { name: "work", ms: pick(random, [40, 900, 2_500]) });
  const add = w.child("add", [member, ...(fails ? [w.one("step", { name: "check", ...fails })] : [])]);
  const limit = { name: "timeLimit", ms: pick(random, [500, 1_600, 1_600, 6_000]) };
  const message = w.maybe(0.25, w.one("receive", { name: "abort", sentAfterMs: pick(random, [250, 2_000]) }));
  const members = [w.child("settled"), w.one("sleep", limit), ...message];
  const race = w.one("race", { branches: members.map((each) => [each]) });
  const absence = pick(random, ["none", "busy", "busy", "stopped", "stopped"] as const);
  const busy = absence === "busy" ? [w.one("step", { name: "render", ms: pick(random, [1_200, 3_500, 3_500]) })] : [];
  const stop = w.maybe(canStop ? 0.3 : 0, w.child("stop"), w.child("settled"));
  const script = [w.one("later", { first: w.one("sleep", limit), body: [add, ...busy, race, ...stop] })];
  const delayMs = pick(random, [100, 300]);
  const restart: Call[] = [{ label: 1, after: members[0].label, delayMs, actions: ["worker.restart(3 s)"] }];
  const calls = absence === "stopped" ? restart : [];
  const others = random.bernoulli(0.4) ? [drawCall(random, script, calls.length + 1, false)] : [];
  return { script, calls: [...calls, ...others], ...(random.bernoulli(0.5) && { shipments: "remote" }) };
}

/** A unique key gets a successor while its holder or a child works. A stalled worker delays the holder's end. */
export function drawSuccessor(random: SeededRandom, canReplace: boolean): Scenario {
  const w = new Writer(random);
  const step = w.one("step", { name: "do", ms: 1_500, ...(random.bernoulli(0.25) && { heedsSignal: true }) });
  const work = [...w.maybe(0.4, w.one("onCancel", { name: "undo", ms: 450 })), step];
  const script = pick(random, [work, work, [w.child("child", work)], [w.child("group", work)]]);
  const cancel = pick<Action>(random, ["order.cancel()", "tasks.cancelAll({ labels, unfinished })"]);
  const submit = pick<Action>(random, ["orders.submit()", "orders.submitAll()"]);
  const stall: Action[] = random.bernoulli(0.6) ? ["worker.stall(3 s)"] : [];
  const replaces = random.bernoulli(0.3) && canReplace;
  const actions = [...stall, ...(replaces ? [] : [cancel]), submit];
  const calls = [{ label: 1, after: step.label, delayMs: pick(random, [100, 1_000]), actions }];
  return { script, calls, unique: replaces ? "replace" : "finished", workers: 2 };
}

/** Many workflows have failed, and the operator takes a few. Its reads should not depend on the others. */
export function drawBacklog(random: SeededRandom): Scenario {
  const script: Script = [{ kind: "throw", label: 0, fails: "until retry" }];
  const actions = [pick<Action>(random, ["orders.retryFailed({ limit })", "order.retry()", "order.remove()"])];
  const keys = random.bernoulli(0.7) && ({ perKey: "serial" } as const);
  return { script, calls: [{ label: 1, delayMs: 1_000, actions }], copies: 60, concurrency: 4, ...keys };
}

/** A cleanup hands its refund to a task, which may fail. The customer is erased at once, twice, or after a cancellation. */
export function drawErasedRefund(random: SeededRandom): Scenario {
  const w = new Writer(random);
  const script = [w.one("onCancel", { name: "refund" }), w.one("receive", { name: "shipped" })];
  const erase: Action = "tasks.erase({ labels })";
  const actions = pick<Action[]>(random, [[erase], [erase, erase], ["order.cancel()", "sleep(3 s)", erase]]);
  const calls = [{ label: 1, after: script[1].label, delayMs: 1_000, actions }];
  return { script, calls, ...(random.bernoulli(0.6) && { refundFails: true }) };
}
