/** Runs a plan through the public API, and returns its history. */
import assert from "node:assert/strict";
import type { Quorate } from "../../../src/index.ts";
import type { Erased, FinalTask, History, Retried, Submitted } from "./history.ts";
import { lacksFollower } from "./model.ts";
import type { Action, Plan, Submission } from "./plan.ts";
import { bookingType, type Outside, startWorkers } from "./workers.ts";

export interface Environment {
  /** The operator's client. */
  readonly q: Quorate;
  readonly sleep: (ms: number) => Promise<void>;
  /** Returns a client for workers. */
  connect(): Promise<{ readonly q: Quorate; readonly crash?: () => void }>;
  /** Opens an SQL transaction. Without it, a plan's transactions are plain submissions, in the order of their commits. */
  begin?(): Promise<{ readonly tx; readonly end: (statement: "COMMIT" | "ROLLBACK") => Promise<void> }>;
}

const PARKED_MS = 86_400_000;
const WINDOW_MS = 200;
const UNFINISHED = ["blocked", "waiting", "running"] as const;
/** Each lasts at least half a second. */
const MAX_ROUNDS = 300;
const WAIT = { timeoutMs: 120_000 };

export class Application {
  readonly #plan: Plan;
  readonly #environment: Environment;
  readonly #type;
  readonly #outside: Outside = { journal: [], followers: new Map(), tried: new Set() };
  #fleet: (Awaited<ReturnType<Environment["connect"]>> & { workers: ReturnType<typeof startWorkers> }) | undefined;
  #relays: { readonly handle; readonly entry: Submitted }[] = [];
  #transactions = 0;

  constructor(plan: Plan, environment: Environment) {
    this.#plan = plan;
    this.#environment = environment;
    this.#type = bookingType(environment.q, plan);
  }

  get journal(): Outside["journal"] {
    return this.#outside.journal;
  }

  async run(): Promise<History> {
    const { q, sleep } = this.#environment;
    for (const action of this.#plan.actions) await this.#perform(action);
    await this.#awaitRelays();
    this.journal.push({ type: "release" });
    for (let round = 0; ; round++) {
      for (const { id } of await Array.fromAsync(this.#type.list({ stage: "delayed" }))) {
        const { dueAt = 0 } = await this.#type.handle(id).status({ details: true });
        if (dueAt > q.store.clock.wallClock() + PARKED_MS / 2) await this.#type.handle(id).reschedule({ delayMs: 0 });
      }
      await sleep(500);
      const unfinished = await Array.fromAsync(q.tasks.list({ state: UNFINISHED }), ({ type, id }) => `${type} ${id}`);
      assert.ok(round < MAX_ROUNDS || unfinished.length === 0, `these tasks do not end: ${unfinished.join(", ")}`);
      if (unfinished.length > 0) continue;
      const history = { ...this.#outside, tasks: await this.#readTasks() };
      if (round >= MAX_ROUNDS || !lacksFollower(history)) return history;
    }
  }

  /** Erases every customer, and returns the keys that are left of the unique keys. */
  async eraseAll(): Promise<string[]> {
    for (const customer of new Set(this.#plan.keys.map((key) => key.customer))) await this.#erase(customer);
    await this.#perform({ type: "stop workers", crashes: false });
    const prefix = `task/${this.#type.name}//unique/`;
    return await Array.fromAsync(this.#environment.q.kv.range({ prefix }), ({ key }) => key);
  }

  async #perform(action: Action): Promise<void> {
    switch (action.type) {
      case "submit":
        return await this.#submit(action.submission);
      case "transact":
        return await this.#transact(action);
      case "cancel": {
        await this.#awaitRelays();
        const last = this.journal.findLast(
          (each) =>
            (each.type === "submitted" && each.submission.key === action.key) ||
            (each.type === "erase" && each.customer === action.key.customer),
        );
        if (last?.type !== "submitted") return;
        this.journal.push({ type: "cancel", key: action.key, id: last.outcome.id });
        await this.#type.handle(last.outcome.id).cancel();
        return;
      }
      case "retry":
        return await this.#retry(action);
      case "erase":
        return await this.#erase(action.customer);
      case "start workers": {
        if (this.#fleet !== undefined) return;
        const client = await this.#environment.connect();
        this.#fleet = { ...client, workers: startWorkers(client.q, this.#plan, this.#outside) };
        return;
      }
      case "stop workers":
        if (action.crashes && this.#fleet?.crash) this.#fleet.crash();
        else await Promise.all(this.#fleet?.workers.map((worker) => worker.drain()) ?? []);
        this.#fleet = undefined;
        return;
      case "pause":
        return await this.#environment.sleep(action.ms);
    }
  }

  #optionsOf({ key: { name, mode, customer }, replaces, isParked }: Submission): object {
    const shared = { labels: { customer, key: name }, ...(this.#plan.hasKeyLimit && { key: name }) };
    if (mode === "debounce" || mode === "collect") {
      const collect = mode === "collect" && { collect: { maxItems: 3 } };
      return { ...shared, debounce: { key: name, windowMs: isParked ? PARKED_MS : WINDOW_MS, ...collect } };
    }
    const [until, onConflict] = [mode === "started" ? mode : "finished", replaces ? "replace" : "keep"];
    return { ...shared, delayMs: isParked ? PARKED_MS : 0, unique: { key: name, until, onConflict } };
  }

  async #submit(submission: Submission): Promise<void> {
    const entry: Submitted = { type: "submitted", submission };
    this.journal.push(entry);
    const { id, duplicate } = await this.#type.submit([submission], this.#optionsOf(submission));
    entry.outcome = { id, duplicate, knownAt: this.journal.length };
  }

  async #transact({ transactions, endings }: Extract<Action, { type: "transact" }>): Promise<void> {
    if (this.#environment.begin === undefined) {
      for (const { submissions, rollsBack } of endings.map((at) => transactions[at]))
        for (const submission of rollsBack ? [] : submissions) await this.#submit(submission);
      return;
    }
    const open = [];
    for (const { submissions, isBulk } of transactions) {
      const { tx, end } = await this.#environment.begin();
      const items = submissions.map((each) => ({ input: [each], ...this.#optionsOf(each) }));
      const handles = isBulk ? await tx.submitAll(this.#type, items) : [];
      for (const { input, ...options } of isBulk ? [] : items)
        handles.push(await tx.submit(this.#type, input, options));
      open.push({ end, handles });
    }
    for (const at of endings) {
      const [{ submissions, rollsBack }, { end, handles }] = [transactions[at], open[at]];
      const transaction = ++this.#transactions;
      for (const [index, submission] of rollsBack ? [] : submissions.entries()) {
        const entry: Submitted = { type: "submitted", submission, transaction };
        this.journal.push(entry);
        this.#relays.push({ handle: handles[index], entry });
      }
      await end(rollsBack ? "ROLLBACK" : "COMMIT");
    }
  }

  async #awaitRelays(): Promise<void> {
    await this.#perform({ type: "start workers" });
    for (const { handle, entry } of this.#relays.splice(0))
      entry.outcome = { ...(await handle.result(WAIT)), knownAt: this.journal.length };
  }

  async #retry({ key, by }: Extract<Action, { type: "retry" }>): Promise<void> {
    for (const { id } of await Array.fromAsync(this.#type.list({ state: "failed", labels: { key: key.name } }))) {
      const [handle, entry] = [this.#type.handle(id), { type: "retry", key, id } as Retried];
      const retries = {
        retry: () => handle.retry(),
        retryFailed: async () => (await this.#type.retryFailed({ prefix: id })) === 1,
        rewind: async () =>
          (await handle.rewind({ from: "send", messages: "keep", includeFailed: true })).outcome === "rewound",
      };
      this.journal.push(entry);
      entry.isAccepted = await retries[by]().catch((error) => {
        assert.match(error.message, /its unique key/);
        return false;
      });
    }
  }

  async #erase(customer: string): Promise<void> {
    const { q } = this.#environment;
    await this.#perform({ type: "start workers" });
    this.#relays = this.#relays.filter(({ entry }) => entry.submission.key.customer !== customer);
    const entry: Erased = { type: "erase", customer, calls: 0 };
    this.journal.push(entry);
    while (entry.endedAt === undefined) {
      entry.calls++;
      try {
        await q.tasks.erase({ labels: { customer }, waitMs: WAIT.timeoutMs });
        entry.endedAt = this.journal.length;
      } catch (error) {
        // An alert can submit its mail just after the call has begun.
        if (entry.calls > 1 || !/type "mail", which was submitted during the call/.test(error.message)) throw error;
      }
    }
    assert.equal(await q.tasks.count({ labels: { customer } }), 0, `tasks of ${customer} have outlasted the erasure`);
  }

  async #readTasks(): Promise<Map<string, FinalTask>> {
    const tasks = new Map<string, FinalTask>();
    for await (const { id } of this.#type.list()) {
      const { state, input, replacedBy } = await this.#type.handle(id).status({ details: true });
      const items = (input.continued ?? input).map(({ n }) => n);
      tasks.set(id, { id, state, items, replacedBy: replacedBy?.id });
    }
    return tasks;
  }
}
