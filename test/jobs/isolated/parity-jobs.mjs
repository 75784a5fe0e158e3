// The handler that parity.extended.test.ts runs in the worker and in a child.
import { snooze } from "../../../src/client/context/snooze.ts";
import { UnavailableError, unavailable } from "../../../src/client/context/unavailable.ts";
import { NonRetryableError } from "../../../src/work/handlers/non-retryable.ts";

function raise(error) {
  throw error;
}
const nested = (depth) => Array.from({ length: depth }).reduce((inner) => ({ inner }), 1);

export const VALUES = {
  nothing: () => undefined,
  function: () => Number,
  driverResult: () => Object.assign(Object.create({ addRow() {} }), { rows: [{ at: new Date(1) }], parsers: [Number] }),
  symbols: () => ({ kept: 1, bare: Symbol("a") }),
  promise: () => ({ kept: 1, later: Promise.resolve(2) }),
  collections: () => ({ map: new Map([[1n, new Set([2])]]), bytes: Buffer.from("a"), nan: Number.NaN }),
  collectedFunctions: () => ({ map: new Map([[Number, new Set([Number])]]) }),
  getter: () => Object.defineProperty({ kept: 1 }, "lazy", { enumerable: true, get: () => raise(new Error("closed")) }),
  toJson: () => ({ user: { password: "secret", toJSON: () => "Ada" } }),
  brokenToJson: () => ({ kept: 1, user: { password: "secret", toJSON: () => raise(new Error("closed")) } }),
  brokenRoot: () => ({ toJSON: () => raise(new Error("closed")) }),
  proto: () => Object.assign(JSON.parse('{"__proto__":{"a":1}}'), { parse: Number }),
  revoked() {
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    return { kept: 1, proxy };
  },
  circular() {
    const response = { status: 200, id: 2n ** 63n, retry: Number };
    return Object.assign(response, { request: { response } });
  },
  response: () => ({ kept: 1, response: new Response() }),
  error: () => ({ error: Object.assign(new TypeError("no"), { code: "E", at: new Date(1) }) }),
  clientError: () => ({ error: Object.assign(new Error("no"), { response: new Response(), token: "secret" }) }),
  deep: () => nested(300),
  endless: () => Object.defineProperty({}, "next", { enumerable: true, get: VALUES.endless }),
};

export const ENDINGS = {
  error: () => raise(Object.assign(new URIError("bad", { cause: new TypeError("inner") }), { code: "E_BAD" })),
  text: () => raise("text"),
  data: () => raise({ status: 500 }),
  final: () => raise(new NonRetryableError("never again")),
  snooze: () => snooze(1),
  badSnooze: () => snooze(Number.NaN),
  unavailable: () => unavailable("down", { retryAfterMs: 1, cause: new Error("refused") }),
  unavailableTask: () => unavailable("down", { retryAfterMs: 1, scope: "task" }),
  unavailableCause: () => raise(new Error("outer", { cause: new UnavailableError("down", { retryAfterMs: 1 }) })),
  unavailableReturned: () => new UnavailableError("down", { retryAfterMs: 1 }),
};

const jobs = {
  result: (name) => VALUES[name](),
  async checkpoint(name, task) {
    if (task.attempt > 1) return task.state;
    await task.progress(VALUES[name]());
    await task.checkpoint(VALUES[name]());
    throw new Error("again");
  },
  publish: (name, step) => step.publish("value", VALUES[name]()),
  ending: (name) => ENDINGS[name](),
  dependencies: async (_, task) => (await task.dependencies()).map(({ state, error }) => [state, error?.code]),
  async context(key, task) {
    const { log, effect, guard, heartbeat } = task;
    log("line", { n: 1n }, undefined);
    heartbeat(Number);
    effect(key, Buffer.from("committed"));
    task.signal = "mine";
    return [
      task.signal,
      { step: "mine", ...task }.step,
      await Promise.try(() => guard.put(key, Number)).catch(({ message }) => message),
    ];
  },
};

export default function run([job, argument], context) {
  return jobs[job](argument, context);
}
