/** Runs a scenario on one version, through its public API, on a store in memory and in virtual time. */

import { crc32 } from "node:zlib";
import type { Quorate, TaskHandle } from "../../../../src/index.ts";
import { type Instruction, instructionsIn, type TypeName } from "../../../../src/simulator/cluster/steps/script.ts";
import { defineErrors } from "../../../workflows/generated/errors.ts";
import { ACTIONS, addresses, labels, type Operator } from "./actions.ts";
import { readFinalState } from "./final-state.ts";
import { Fleet } from "./fleet.ts";
import { Journal, type Observation, type TaskName } from "./journal.ts";
import { groupName, type Host, RACED, type Shared } from "./probe.ts";
import { type Call, KEY_LIMITS, mapInstructions, type Scenario } from "./scenario.ts";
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
const PENDING = "does not return";
const DIGEST = { key: "digest", windowMs: 700, maxWaitMs: 1_500, collect: { maxItems: 3 } };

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
  readonly #scenario: Scenario;
  readonly #world: InstanceType<Version["MemoryWorld"]>;
  readonly #fleet: Fleet;
  readonly #journal: Journal;
  readonly #q: Quorate;
  readonly #types: Host["types"];
  readonly #shared: Shared;
  /** For each label: how many of its positions the first workflow and its descendants have reached. */
  readonly #reached = new Map<number, number>();
  readonly #latest = { group: "none", message: "none" };
  readonly #callFacts = new Map<string, string>();
  #pendingCalls = 0;
  #collected = 0;

  constructor(version: Version, scenario: Scenario, timing: number) {
    this.#scenario = scenario;
    this.#world = new version.MemoryWorld(timing + 1);
    this.#journal = new Journal(() => this.#shared.wallClock());
    // An early message waits for its receive, so that a faster version takes no other path.
    const receive = instructionsIn(scenario.script).find((each) => each.kind === "receive");
    if (receive) this.#latest.message = receive.name;
    this.#shared = {
      journal: this.#journal,
      errors: defineErrors(version.core.NonRetryableError),
      instructions: new Map(instructionsIn(scenario.script).map((each) => [each.label, each])),
      isRepaired: false,
      wallClock: () => this.#q.store.clock.wallClock(),
      sleep: (ms, signal) => this.#sleep(ms, signal),
      onReached: (...point) => this.#onReached(...point),
    };
    this.#fleet = new Fleet(version, scenario, this.#world, TIMINGS[timing % TIMINGS.length], this.#shared);
    this.#q = this.#fleet.operator;
    this.#types = { flow: this.#q.tasks.type("order"), child: this.#q.tasks.type("shipment") };
  }

  async run(): Promise<Observation> {
    const [world, journal] = [this.#world, this.#journal];
    try {
      this.#fleet.start();
      await world.advance(1_000);
      const before = await world.runUntil(this.#revision());
      const reads = this.#fleet.countReads();
      await world.runUntil(this.#submitWorkflows());
      journal.touch();
      const isQuiet = () => this.#pendingCalls === 0 && journal.quietMs > QUIET_MS;
      while (!isQuiet() && world.timeline.now < LIMIT_MS) await world.advance(1_000);
      if (!isQuiet()) journal.facts.set("scenario", "does not end");
      const requests = { ...reads, commits: (await world.runUntil(this.#revision())) - before };
      await world.runUntil(readFinalState(this.#q, Object.values(this.#types), journal, this.#fleet.followers));
      const observation = journal.finish(requests);
      return { ...observation, facts: new Map([...this.#callFacts, ...observation.facts]) };
    } finally {
      await this.#fleet.kill();
    }
  }

  async #submitWorkflows(): Promise<void> {
    const { copies = 1, concurrency, join } = this.#scenario;
    const orders = this.#types.flow;
    const items = Array.from({ length: copies }, (_, copy) => ({
      ...this.#item(`w${copy}`, copy),
      id: `w${copy}`,
      ...(concurrency === undefined && copy > 0 && { delayMs: copy * STAGGER_MS }),
    }));
    const [first, ...dependants] = items;
    await orders.submitAll(join === undefined ? items : [first]);
    for (const [index, { input, delayMs: _delay, ...options }] of join === undefined ? [] : dependants.entries())
      await orders.submit(input, {
        ...options,
        after: [orders.handle(`w${index}`)],
        ...(join === "settled" && { join }),
      });
    const onEnd = () => this.#scheduleCalls(({ after }) => after === undefined, orders.handle(FIRST));
    orders.handle(FIRST).result().then(onEnd, onEnd);
  }

  /** @param copy the number of the workflow whose labels and keys it has */
  #item(scope: string, copy: number) {
    const { unique, perKey, concurrency } = this.#scenario;
    const customer = copy % 2 === 0 ? labels.customer : "odd";
    const key = `key${copy}`;
    const held = unique === "replace" ? ({ until: "finished", onConflict: unique } as const) : { until: unique };
    // The order in which many workflows start is open.
    const limitKey = perKey && "concurrency" in KEY_LIMITS[perKey] && concurrency === undefined ? customer : undefined;
    return {
      input: { scope, round: 0, exclusive: held.until === "finished" ? key : limitKey },
      labels: { customer },
      ...(unique && { unique: { key, ...held } }),
      ...(perKey && { key: customer }),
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
    if (instruction.kind === "call" && instruction.name === "add") this.#latest.group = RACED;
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
      const isErasing = this.#callFacts.entries().some(([name, value]) => name.includes("erase") && value === PENDING);
      this.#callFacts.set(fact, PENDING);
      const operator = this.#operator(label, task);
      this.#callFacts.set(fact, await outcomeOf(() => ACTIONS[action](operator)));
      for (const { scope } of waiting.filter((each) => addresses(action, operator, each)))
        this.#journal.notes.set(fact, "during a short wait").set(`task ${scope}`, "from a short wait");
      if (isErasing && action.startsWith("orders.submit")) this.#journal.notes.set(fact, "during an erase");
    }
    this.#journal.touch();
    this.#pendingCalls--;
  }

  #operator(label: number, task: TaskHandle<string>): Operator {
    const { flow: orders, child: shipments } = this.#types;
    const item = (copy: number) => this.#item(`again${label}.${copy}`, copy);
    const { input, ...usual } = item(0);
    return {
      ...this.#latest,
      q: this.#q,
      orders,
      shipments,
      order: orders.handle(FIRST),
      task,
      submit: (options) => orders.submit(input, { ...usual, ...options }),
      submitAll: () => orders.submitAll([item(0), item(1)]),
      collect: () => this.#q.tasks.type("digest").submit([++this.#collected], { labels, debounce: DIGEST }),
      save: (document) => {
        const version = this.#journal.countVisit(`document ${document}`);
        const unique = { key: document, until: "finished", onConflict: "replace" } as const;
        return this.#q.tasks.type("index").submit({ document, version }, { unique });
      },
      restart: (downMs) => this.#fleet.restart(downMs),
      stall: (ms) => this.#fleet.stall(FIRST, ms),
      sleep: (ms) => this.#sleep(ms),
    };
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
