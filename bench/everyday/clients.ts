/**
 * The producers and workers of a library, each with its own connections. `comparison.ts` forks this file with the
 * library, its server's address and a `Fleet`. For each run, it sends `"restart"` and then a `Load`.
 */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { Quorate } from "../../src/index.ts";
import { type Client, graphileWith, load, QUEUE } from "../postgres/subjects.ts";
import { type Payload, TEXT } from "../work/subject.ts";

const CONCURRENCY = 10;
const REGISTRATION_MS = 300;
const [MIN_HANDLER_MS, MAX_HANDLER_MS] = [100, 400];

export interface Fleet {
  readonly producers: number;
  readonly workers: number;
  /** Of all producers together. */
  readonly tasksPerSecond: number;
  /** Overrides graphile-worker's default settings. */
  readonly graphile?: { readonly maxPoolSize: number };
}

export interface Load {
  readonly tasks: number;
  /** Divides the gaps and the handlers' durations, which shortens the warm-up. */
  readonly speed: number;
}

interface Library extends Pick<Client, "submit" | "work" | "close"> {
  /** Replaces the worker. Quorate then divides the partitions differently, so that a result does not depend on one split. */
  restart?(): Promise<void>;
}

interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => Pick<Client, "close"> & { add(name: string, data: Payload): Promise<unknown> };
  readonly Worker: new (
    name: string,
    handle: (job: { data: Payload }) => unknown,
    options: object,
  ) => Pick<Client, "close">;
}

async function bullMq(port: number): Promise<Library> {
  const { Queue, Worker } = await load<BullMq>("bullmq");
  const connection = { host: "127.0.0.1", port };
  const queue = new Queue(QUEUE, { connection });
  let worker: Pick<Client, "close"> | undefined;
  return {
    submit: (payload) => queue.add("job", payload),
    work: async (concurrency, handle) =>
      (worker = new Worker(QUEUE, ({ data }) => handle(data), { connection, concurrency })),
    close: () => Promise.all([worker?.close(), queue.close()]),
  };
}

async function quorate(module: string, address: string): Promise<Library> {
  const { connect } = (await import(module)) as { connect: (address: string) => Promise<Quorate> };
  const q = await connect(address);
  const type = q.tasks.type<Payload, void>(QUEUE);
  let worker: ReturnType<typeof type.work> | undefined;
  const work: Library["work"] = async (concurrency, run) => (worker = type.work(run, { concurrency }));
  return {
    submit: (payload) => type.submit(payload),
    work,
    restart: async () => {
      await worker?.drain();
      await work(CONCURRENCY, (payload) => handle(payload));
      await sleep(REGISTRATION_MS);
    },
    close: () => q.close(),
  };
}

const [library = "", address = "", fleetJson = ""] = process.argv.slice(2);
const fleet = JSON.parse(fleetJson) as Fleet;

function open(): Promise<Library> {
  if (library === "BullMQ") return bullMq(Number(address));
  return library === "graphile-worker"
    ? graphileWith(library, fleet.graphile ?? {}).connect(address)
    : quorate(library, address);
}

let handle: (payload: Payload) => Promise<void>;
const clients: Library[] = [];
while (clients.length < fleet.producers + fleet.workers) clients.push(await open());
for (const worker of clients.slice(fleet.producers)) await worker.work(CONCURRENCY, (payload) => handle(payload));

let seed = 1;
/** Park and Miller's generator. Both runs of a pair get the same intervals, so they include equal idle time. */
function random(): number {
  seed = (seed * 48_271) % 2_147_483_647;
  return seed / 2_147_483_647;
}

/** Submits at exponentially distributed intervals. Returns each task's time from submission to start, in ms. */
async function run({ tasks, speed }: Load): Promise<readonly number[]> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const waits: number[] = [];
  const sentAt: number[] = [];
  let finished = 0;
  handle = async ({ n }): Promise<void> => {
    waits.push(performance.now() - (sentAt[n] ?? 0));
    await sleep((MIN_HANDLER_MS + Math.random() * (MAX_HANDLER_MS - MIN_HANDLER_MS)) / speed);
    if (++finished === tasks) resolve();
  };
  for (let n = 0, dueAt = performance.now(); n < tasks; n++) {
    dueAt -= (1_000 * Math.log(random())) / (fleet.tasksPerSecond * speed);
    if (dueAt > performance.now()) await sleep(Math.max(1, dueAt - performance.now()));
    sentAt.push(performance.now());
    clients[Math.floor(random() * fleet.producers)]?.submit({ n, text: TEXT }).catch(reject);
  }
  await promise;
  return waits;
}

async function serve(request: Load | "restart"): Promise<void> {
  if (request !== "restart") return void process.send?.(await run(request));
  await Promise.all(clients.slice(fleet.producers).map(async (worker) => await worker.restart?.()));
  process.send?.([]);
}

process.on("message", (request: Load | "restart") => void serve(request));
process.send?.([]);
await once(process, "disconnect");
await Promise.all(clients.map((client) => client.close()));
