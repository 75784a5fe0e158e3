/** Runs a scenario on one version, through its public API, on a store in memory and in virtual time. */

import { runInThisContext } from "node:vm";
import { crc32 } from "node:zlib";
import type { Quorate, RunningTask, TaskHandle } from "../../../../src/index.ts";
import { type Instruction, instructionsIn, type TypeName } from "../../../../src/simulator/cluster/steps/script.ts";
import { defineErrors } from "../../../workflows/generated/errors.ts";
import { ACTIONS, addresses, labels, type Operator } from "./actions.ts";
import { Journal, type Observation, type TaskName } from "./journal.ts";
import { EFFECTS, groupName, type Host, type Input, Probe } from "./probe.ts";
import { type Call, handlerSource, mapInstructions, type Scenario } from "./scenario.ts";
import type { Version } from "./version.ts";

/** Mean one-way latencies. They decide the races of an operator's call with a worker's write in both directions. */
export const TIMINGS = [
  { operatorMs: 0.01, workerMs: 0.05 },
  { operatorMs: 0.5, workerMs: 0.002 },
  { operatorMs: 0.001, workerMs: 0.5 },
  { operatorMs: 0.2, workerMs: 0.2 },
  { operatorMs: 0.002, workerMs: 0.01 },
  { operatorMs: 0.3, workerMs: 0.03 },
] as const;
/** Each timing lengthens each duration by up to this, so that it decides the ties of timers differently. */
const JITTER_MS = 25;
/** A scenario ends after this long without an event. It exceeds every drawn wait that ends. */
const QUIET_MS = 8_000;
const LIMIT_MS = 400_000;
/** Keeps a few workflows out of step with each other. */
const STAGGER_MS = 330;
const FIRST = "w0";
const ignore = (): void => {};
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Timings beyond the list repeat its latencies, with other random draws. */
export function observe(version: Version, scenario: Scenario, timing: number): Promise<Observation> {
  return new Application(version, withJitter(scenario, timing), timing).run();
}

function withJitter(scenario: Scenario, timing: number): Scenario {
  const script = mapInstructions(scenario.script, (each) => {
    const fields = ["step", "sleep", "onCancel"].includes(each.kind) ? ["ms"] : ["timeoutMs", "sentAfterMs"];
    const lengthened = fields
      .filter((field) => field === "ms" || field in each)
      .map((field) => [field, (each[field] ?? 0) + 5 + (crc32(`${timing} ${each.label} ${field}`) % JITTER_MS)]);
    return { ...each, ...Object.fromEntries(lengthened) };
  });
  return { ...scenario, script };
}

class Application {
  readonly #version: Version;
  readonly #scenario: Scenario;
  readonly #timing: (typeof TIMINGS)[number];
  readonly #world: InstanceType<Version["MemoryWorld"]>;
  readonly #clients: ReturnType<InstanceType<Version["MemoryWorld"]>["client"]>[] = [];
  readonly #journal: Journal;
  readonly #q: Quorate;
  readonly #types: Host["types"];
  readonly #shared: Omit<Host, "types">;
  /** For each label: how many of its positions the first workflow and its descendants have reached. */
  readonly #reached = new Map<number, number>();
  readonly #latest = { group: "none", message: "none" };
  readonly #callFacts = new Map<string, string>();
  #pendingCalls = 0;

  constructor(version: Version, scenario: Scenario, timing: number) {
    this.#version = version;
    this.#scenario = scenario;
    this.#timing = TIMINGS[timing % TIMINGS.length];
    this.#world = new version.MemoryWorld(timing + 1);
    this.#journal = new Journal(() => this.#world.timeline.now);
    this.#q = this.#connect(this.#timing.operatorMs);
    this.#types = { flow: this.#q.tasks.type("order"), child: this.#q.tasks.type("shipment") };
    // An early message waits for its receive, so that a faster version takes no other path.
    const receive = instructionsIn(scenario.script).find((each) => each.kind === "receive");
    if (receive) this.#latest.message = receive.name;
    this.#shared = {
      journal: this.#journal,
      errors: defineErrors(version.core.NonRetryableError),
      instructions: new Map(instructionsIn(scenario.script).map((each) => [each.label, each])),
      isRepaired: false,
      sleep: (ms, signal) => this.#sleep(ms, signal),
      onReached: (...point) => this.#onReached(...point),
    };
  }

  async run(): Promise<Observation> {
    const { shipments } = this.#scenario;
    const [world, journal] = [this.#world, this.#journal];
    try {
      this.#startWorkers(shipments === undefined ? ["flow", "child"] : ["flow"]);
      if (shipments === "remote") this.#startWorkers(["child"]);
      await world.advance(1_000);
      const before = await world.runUntil(this.#revision());
      await world.runUntil(this.#submitWorkflows());
      journal.touch();
      const isQuiet = () => this.#pendingCalls === 0 && world.timeline.now - journal.activeAt > QUIET_MS;
      while (!isQuiet() && world.timeline.now < LIMIT_MS) await world.advance(1_000);
      if (!isQuiet()) journal.facts.set("scenario", "does not end");
      const commits = (await world.runUntil(this.#revision())) - before;
      await world.runUntil(this.#readFinalState());
      const observation = journal.finish(commits);
      return { ...observation, facts: new Map([...this.#callFacts, ...observation.facts]) };
    } finally {
      for (const { store, process } of this.#clients) {
        process.kill();
        await store.close();
      }
    }
  }

  #connect(latencyMs: number): Quorate {
    const client = this.#world.client();
    client.store.faults.latencyMs = () => 3 * latencyMs * this.#world.random.fraction() ** 2;
    this.#clients.push(client);
    this.#version.configure?.(client.store);
    return new this.#version.core.Quorate(client.store, { logger });
  }

  #startWorkers(kinds: readonly TypeName[]): void {
    const { attempts = 3, concurrency = 64 } = this.#scenario;
    const q = this.#connect(this.#timing.workerMs);
    const compiled = runInThisContext(handlerSource(this.#scenario));
    const handler = async (input: Input, task: RunningTask): Promise<string> => {
      const name = { type: input.type ?? "flow", id: task.id, scope: input.scope };
      const run = this.#journal.beginRun(`${input.scope} ${input.round}`, name, task.signal);
      try {
        return await compiled(input, task, new Probe(host, input, task, run));
      } finally {
        run.end();
      }
    };
    const options = { attempts, retry: () => 300, errors: this.#shared.errors.declared };
    const types = {
      flow: q.tasks.define("order", handler, options),
      child: q.tasks.define("shipment", handler, options),
    };
    const host: Host = Object.assign(Object.create(this.#shared), { types });
    for (const kind of kinds) types[kind].start({ concurrency }).on("failed", ignore);
  }

  async #submitWorkflows(): Promise<void> {
    const { copies = 1, concurrency } = this.#scenario;
    await this.#types.flow.submitAll(
      Array.from({ length: copies }, (_, copy) => ({
        input: { scope: `w${copy}`, round: 0 },
        ...this.#optionsOf(copy),
        id: `w${copy}`,
        ...(concurrency === undefined && copy > 0 && { delayMs: copy * STAGGER_MS }),
      })),
    );
    const onEnd = () => this.#scheduleCalls(({ after }) => after === undefined, this.#types.flow.handle(FIRST));
    this.#types.flow.handle(FIRST).result().then(onEnd, onEnd);
  }

  #optionsOf(copy: number) {
    const { unique } = this.#scenario;
    return {
      labels: copy % 2 === 0 ? labels : { customer: "odd" },
      ...(unique && { unique: { key: `key${copy}`, until: unique } }),
    };
  }

  #onReached(at: string, instruction: Instruction, type: TypeName, id: string): void {
    const handle = this.#types[type].handle(id);
    if (instruction.kind === "receive" && instruction.sentAfterMs !== undefined) {
      const send = () => outcomeOf(() => handle.send(instruction.name, `message ${at.split("/").at(-1)}`));
      void this.#sleep(instruction.sentAfterMs)
        .then(send)
        .then((outcome) => this.#journal.facts.set(`message ${at}`, outcome));
    }
    if (!at.startsWith(`${FIRST}/`) && !at.startsWith(`${FIRST}+`)) return;
    if (instruction.kind === "receive") this.#latest.message = instruction.name;
    if (instruction.kind === "call" && instruction.name.startsWith("group") && id === FIRST)
      this.#latest.group = groupName(instruction.name, at);
    const count = (this.#reached.get(instruction.label) ?? 0) + 1;
    this.#reached.set(instruction.label, count);
    this.#scheduleCalls(
      ({ after, isRepeated }) => after === instruction.label && count === (isRepeated ? 2 : 1),
      handle,
    );
  }

  #scheduleCalls(isDue: (call: Call) => boolean, task: TaskHandle<string>): void {
    for (const call of this.#scenario.calls?.filter(isDue) ?? []) void this.#makeCall(call, task);
  }

  async #makeCall({ label, delayMs, actions }: Call, task: TaskHandle<string>): Promise<void> {
    this.#pendingCalls++;
    // Calls with the same point and delay would race.
    await this.#sleep(delayMs === 0 ? 0 : delayMs + 10 * (label - 1));
    let waiting: TaskName[] = [];
    for (const [index, action] of actions.entries()) {
      const fact = `call ${label}.${index + 1}: ${action}`;
      // An action can end the short wait in which the next one comes.
      waiting = action.startsWith("sleep") ? [] : [...waiting, ...this.#journal.inShortWait];
      this.#shared.isRepaired ||= action.includes("retry");
      this.#callFacts.set(fact, "does not return");
      const operator = this.#operator(label, task);
      this.#callFacts.set(fact, await outcomeOf(() => ACTIONS[action](operator)));
      for (const { scope } of waiting.filter((each) => addresses(action, operator, each)))
        this.#journal.notes.set(fact, "during a short wait").set(`task ${scope}`, "from a short wait");
    }
    this.#journal.touch();
    this.#pendingCalls--;
  }

  #operator(label: number, task: TaskHandle<string>): Operator {
    const { flow: orders, child: shipments } = this.#types;
    const input = (copy: number) => ({ scope: `again${label}.${copy}`, round: 0 });
    const item = (copy: number) => ({ input: input(copy), ...this.#optionsOf(copy) });
    return {
      ...this.#latest,
      q: this.#q,
      orders,
      shipments,
      order: orders.handle(FIRST),
      task,
      submit: (options) => orders.submit(input(0), { ...this.#optionsOf(0), ...options }),
      submitAll: () => orders.submitAll([item(0), item(1)]),
      sleep: (ms) => this.#sleep(ms),
    };
  }

  async #readFinalState(): Promise<void> {
    const { facts } = this.#journal;
    for (const type of Object.values(this.#types)) {
      for await (const { id } of type.list()) {
        const { input, state, stage, result, reason, labels: stored } = await type.handle(id).status({ details: true });
        // The wording of the library's own reasons may change.
        const cause = state === "failed" && (/injected <.*?>/.exec(reason)?.[0] ?? "by the library");
        const fact = `task ${(input as Input).scope}`;
        const text = [stage ?? state, cause, result, stored?.customer && `for ${stored.customer}`]
          .filter(Boolean)
          .join(" ");
        // Iterations of a continued workflow and retries can give several children one scope.
        facts.set(fact, [...(facts.get(fact)?.split(" and ") ?? []), text].sort().join(" and "));
      }
    }
    for await (const { key, value } of this.#q.kv.range({ prefix: EFFECTS })) facts.set(key, String(value));
  }

  async #revision(): Promise<number> {
    return (await this.#q.kv.put("revision", "")).revision;
  }

  #sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      signal?.addEventListener("abort", () => reject(signal.reason));
      this.#q.store.clock.after(ms, resolve);
    });
  }
}

/** Returns the result of a call, or the code of its error. */
async function outcomeOf(call: () => Promise<unknown>): Promise<string> {
  const text = (result): string => {
    if (Array.isArray(result)) return result.map(text).join(", ");
    if (typeof result !== "object") return String(result);
    return result.duplicate ? "duplicate" : "accepted";
  };
  return await Promise.try(call).then(text, (error) => error.code ?? String(error));
}
