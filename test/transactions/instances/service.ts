/** The instances of one service, each a production `participantHandler`, behind a faulty proxy with sticky routing. */
import type { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type { Dice, Library } from "./plan.ts";
import type { Resource } from "./resources.ts";

export const SECRET = "a secret for this test only";
/** What a call writes before it throws. */
export const FAILED_ROW = "failed";
/** A misrouted call usually aborts its transaction, which hides the rarer case of a second branch that is asked to vote. */
const WEIGHTS = { begin: 3, call: 0.5, prepare: 3, "commit-alone": 4 };

interface Instance {
  /** Resolves to null if the instance dies first. */
  serve(request: Request): Promise<Response | null>;
  close(): Promise<void>;
  kill(): void;
}

interface Message {
  readonly url: string;
  readonly init: RequestInit;
}

export interface Environment {
  readonly world: MemoryWorld;
  readonly dice: Dice;
  readonly handlers: Library;
  readonly sleep: (ms: number) => Promise<void>;
  readonly log: (line: string) => void;
}

export class Service {
  readonly resource: Resource;
  /** The number of requests that coordinators have sent. */
  requests = 0;
  readonly #env: Environment;
  readonly #instances: (Instance | null)[];
  readonly #heldCommits = new Map<string, Promise<void> | null>();
  /** The rows of the calls that get no response. */
  readonly silenced = new Set<string>();
  readonly #routes = new Map<string, { instance: number; readonly messages: Message[] }>();

  constructor(env: Environment, resource: Resource, instances: number) {
    this.#env = env;
    this.resource = resource;
    this.#instances = Array.from({ length: instances }, () => this.#start());
  }

  readonly fetch = (url: string, { signal, ...init }: RequestInit): Promise<Response> =>
    new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      this.requests += 1;
      const abort = (): void => reject(signal?.reason);
      signal?.addEventListener("abort", abort, { once: true });
      void this.#proxy({ url, init }).then((response) => {
        const failure = response === null ? this.#env.dice.pick(["silence", "reset", "502"]) : null;
        if (failure === "silence") return;
        signal?.removeEventListener("abort", abort);
        if (failure === "reset") reject(new TypeError("fetch failed"));
        else resolve(response ?? new Response("Bad Gateway", { status: 502 }));
      });
    });

  async #proxy(message: Message): Promise<Response | null> {
    const { dice, log } = this.#env;
    const any = (): number => dice.below(this.#instances.length);
    const transaction = /\/branches\/([^/]+)/.exec(message.url)?.[1] ?? "";
    const route = this.#routes.get(transaction) ?? { instance: any(), messages: [] };
    if (transaction !== "") this.#routes.set(transaction, route);
    route.messages.push(message);
    if (message.url.endsWith("/commit-alone")) await this.#holdCommit(transaction);
    const weight = WEIGHTS[message.url.split("/").at(-1)] ?? 1;
    let target = route.instance;
    if (dice.fault("reroute", weight) || this.#instances[target] === null) {
      target = any();
      if (dice.below(4) === 0) route.instance = target;
    }
    if (dice.fault("restart")) void this.#restart(target);
    if (dice.fault("duplicate", weight)) void this.#repeat(any(), [message]);
    if (dice.fault("replay")) void this.#repeat(any(), route.messages);
    if (dice.fault("loseRequest")) return null;
    let response = await this.#deliver(target, message, "request");
    if (dice.fault("retry", weight)) response = await this.#deliver(any(), message, "proxy's retry");
    const isSilenced = this.silenced.has(JSON.parse(Buffer.from(message.init.body).toString()).body);
    if (!isSilenced && !dice.fault("loseResponse")) return response;
    log(`the response to ${message.url} is lost`);
    return null;
  }

  #holdCommit(transaction: string): Promise<void> | null | undefined {
    const { dice, sleep } = this.#env;
    if (!this.#heldCommits.has(transaction))
      this.#heldCommits.set(transaction, dice.fault("heldCommit") ? sleep(dice.pick([2_000, 50_000])) : null);
    return this.#heldCommits.get(transaction);
  }

  async #repeat(target: number, messages: readonly Message[]): Promise<void> {
    const { dice, sleep } = this.#env;
    await sleep(dice.below(dice.pick([1, 30, 1_000, 20_000])));
    for (const message of messages.slice()) await this.#deliver(target, message, "copy");
  }

  async #deliver(target: number, { url, init }: Message, kind: string): Promise<Response | null> {
    const { dice, sleep, log } = this.#env;
    const travel = () => sleep(1 + dice.below(dice.fault("delay") ? dice.pick([100, 3_000]) : 3));
    await travel();
    const response = (await this.#instances[target]?.serve(new Request(url, init))) ?? null;
    log(`${kind} ${url} at instance ${target}: ${response?.status ?? "down"}`);
    await travel();
    return response;
  }

  async #restart(target: number): Promise<void> {
    const { dice, sleep, log } = this.#env;
    await sleep(dice.below(15));
    const instance = this.#instances[target];
    if (instance === null) return;
    this.#instances[target] = null;
    const isGraceful = dice.below(3) === 0;
    log(`instance ${target} ${isGraceful ? "closes" : "crashes"}`);
    if (isGraceful) await instance.close();
    instance.kill();
    await sleep(1 + dice.below(dice.pick([5, 500])));
    this.#instances[target] = this.#start();
  }

  #start(): Instance {
    const { world, handlers, dice, sleep } = this.#env;
    const client = world.client();
    const { participant, disconnect } = this.resource.connect(client, handlers);
    const handler = handlers.participantHandler(participant, {
      secret: SECRET,
      work: async (handle, { path, body }) => {
        if (path === "refuse") throw new Error("refused by the service");
        if (dice.fault("failedCall", 2)) {
          await this.resource.insert(handle, FAILED_ROW);
          throw new Error("failed after a write");
        }
        if (path === "insert") await this.resource.insert(handle, body as string);
        if (dice.fault("slowCall")) await sleep(dice.pick([400, 2_000]));
        return body;
      },
    });
    const death = Promise.withResolvers<null>();
    return {
      serve: (request) => Promise.race([handler(request), death.promise]),
      close: () => handler.close(),
      kill: () => {
        client.process.kill();
        disconnect();
        death.resolve(null);
      },
    };
  }
}
