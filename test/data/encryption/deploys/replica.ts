/** One process of the application. It works every task type, consumes the queue and the topic, and runs the scheduler. */
import type { MemoryClient } from "../../../../src/client/connection/testing/memory-world.ts";
import { Quorate, text } from "../../../../src/index.ts";
import { type EncryptionKey, encrypted } from "../../../../src/integrations/encryption/index.ts";
import { type Ledger, textOf } from "./ledger.ts";

export const STAGES = ["plain", "decryptOnly", "allowPlaintext", "strict"] as const;
export type Stage = (typeof STAGES)[number];
export const SESSION_TTL_MS = 4_000;
export const TICK_MS = 5_000;

export interface Config {
  readonly stage: Stage;
  readonly keys: readonly EncryptionKey[];
  readonly options: { readonly keepMs: number; readonly attempts: number };
  /** The options of the handle that submits jobs. */
  readonly producer?: object;
}

function codecOption({ stage, keys }: Config, inner = {}) {
  if (stage === "plain") return {};
  return { codec: encrypted({ keys, ...inner, ...(stage === "strict" ? {} : { [stage]: true }) }) };
}

export class Replica {
  readonly name: string;
  readonly q: Quorate;
  readonly types;
  readonly producer;
  readonly queue;
  readonly topic;
  readonly group;
  /** Resolves when the process is killed, after which its calls never settle. */
  readonly killed = Promise.withResolvers<void>();
  readonly calls = new Set<Promise<unknown>>();
  killedAt = Infinity;
  readonly #client: MemoryClient;
  readonly #ledger: Ledger;
  readonly #workers;
  readonly #shutdown = new AbortController();
  readonly #scheduler: Promise<void>;

  constructor(name: string, client: MemoryClient, config: Config, ledger: Ledger) {
    this.name = name;
    this.#client = client;
    this.#ledger = ledger;
    const q = new Quorate(client.store, {
      sessionTtlMs: SESSION_TTL_MS,
      logger: ledger.loggerOf(name),
    });
    this.q = q;
    const options = { ...config.options, ...codecOption(config) };
    this.types = {
      job: q.tasks.define("job", this.#job, options),
      order: q.tasks.define("order", this.#order, options),
      chore: q.tasks.define("chore", this.#chore, options),
      account: q.tasks.define("account", this.#account, options),
    };
    this.producer = q.tasks.type("job", { ...config.producer, ...codecOption(config) });
    const messages = { partitions: 3, ...codecOption(config, { codec: text }) };
    this.queue = q.queue("mail", messages);
    this.topic = q.topic("news", { ...messages, retainMs: 5_000 });
    this.group = this.topic.group("readers");
    const consume = ({ headers: { id }, value }) => this.#perform(id, value, textOf(id));
    this.#workers = [
      ...Object.values(this.types).map((type) => type.start({ concurrency: 2 })),
      this.queue.process(consume),
      this.group.process(consume),
    ];
    const stopped = (error) => ledger.fault(`stopped: a worker of ${name}: ${error.stack}`);
    for (const worker of this.#workers) {
      worker.ended.catch(stopped);
      worker.on("failed", () => undefined); // The logger has them.
    }
    this.#scheduler = q.schedules.run({ signal: this.#shutdown.signal }).catch(stopped);
  }

  async putSchedule(): Promise<void> {
    await this.q.schedules
      .put("tick", { everyMs: TICK_MS, task: this.types.chore, input: { value: "123" }, missed: "all" })
      .catch((error) => this.#ledger.refusal(`the schedule of ${this.name}`, error));
  }

  kill(): void {
    this.killedAt = this.#ledger.now();
    this.#client.process.kill();
    this.killed.resolve();
  }

  async drain(): Promise<void> {
    this.#shutdown.abort();
    const drains = this.#workers.map((worker) => worker.drain({ timeoutMs: 30_000 }));
    await Promise.all([...drains, ...this.calls, this.#scheduler]);
    await this.q.close();
  }

  /** A side effect, which takes long enough for kills and drains to meet it. */
  async #perform(name: string, value: string, expected: string): Promise<string> {
    this.#ledger.compare(`the value of ${name} on ${this.name}`, value, expected);
    this.#ledger.effect(name, this);
    await new Promise<void>((done) => this.#client.store.clock.after(300, done));
    return value;
  }

  readonly #job = async ({ value, retries }, task) => {
    if (retries && task.state?.value === undefined) {
      task.log(`first attempt with ${value}`);
      await task.progress(value);
      await task.checkpoint({ value });
      throw new Error("try again");
    }
    return await this.#perform(task.id, retries ? task.state.value : value, textOf(task.id));
  };

  /** The child of the order `id`, or a run of the schedule. */
  readonly #chore = ({ id, value }, task) =>
    id ? this.#perform(`${id} child`, value, textOf(id)) : this.#perform(task.id, value, "123");

  readonly #order = async ({ value, collected }, task) => {
    const perform = (name) => () => this.#perform(`${task.id} ${name}`, value, textOf(task.id));
    if (collected !== undefined) return [...collected, await task.step("ship", perform("ship"))];
    task.onCancel("release", perform("release"));
    const reserved = await task.step("reserve", perform("reserve"));
    const decline = () => Promise.reject(new Error(`declined ${value}`));
    const declined = await task.step("pay", decline, { attempts: 1 }).catch((error) => error.message);
    await task.publish("reserved", reserved);
    const approval = await task.receive("approval");
    const packed = await task.call("pack", this.types.chore, { id: task.id, value });
    await task.sleep("wait", 2_000);
    return await task.continueWith({ value, collected: [reserved, declined, approval, packed] });
  };

  /** Lives through all deploys. It carries a published value, a stream, a reply and an unreceived message from its first run. */
  readonly #account = async (deposits, task) => {
    if (deposits === null) {
      const request = await task.receiveRequest("open");
      await task.publish("owner", request.value);
      await task.append("events", request.value);
      await request.reply(request.value);
      return await task.continueWith([]);
    }
    const deposit = await task.receive("deposit", { timeoutMs: 5_000 });
    if (deposit === "close") return { deposits: deposits.toSorted(), note: await task.receive("note") };
    return await task.continueWith(deposit === null ? deposits : [...deposits, deposit]);
  };
}
