/** What one instance of the application does with each library. A process loads only the library that it measures. */

import { createSocket } from "node:dgram";
import { once } from "node:events";
import type { Quorate } from "../../src/index.ts";
import { entryUrl } from "../../test/upgrades/releases.ts";
import { type Payload, TEXT } from "../work/subject.ts";

const CONCURRENCY = 10;

/** Submits a task whose result is `n`, and waits for that result. */
export type Run = (n: number) => Promise<number>;

/** The two halves of an application whose producers await no result. An instance uses one of them. */
export interface Halves {
  submit(n: number): Promise<unknown>;
  work(handle: (n: number) => void): Promise<unknown>;
}

export interface Setup {
  readonly url: string;
  /** The checkout of Quorate to load. */
  readonly checkout: string;
}

/** The subjects of one load share a table, and their runs alternate. */
export const LOADS = {
  postgres: { title: "PostgreSQL", peer: "graphile" },
  member: { title: "One member", peer: "bullmq" },
  separate: {
    title: "PostgreSQL, with separate producers and workers that await no result",
    peer: "separate-graphile",
  },
} as const;

type Subject = { readonly title: string; readonly isQuorate?: true } & (
  | { readonly load: "postgres" | "member"; start(setup: Setup): Promise<Run> }
  | { readonly load: "separate"; start(setup: Setup): Promise<Halves> }
);

export type SubjectName =
  | ("quorate" | "run" | "eager" | "graphile" | "batched" | "dbos")
  | ("member-run" | "member-eager" | "bullmq")
  | ("separate" | "separate-graphile");

export const SUBJECTS: Readonly<Record<SubjectName, Subject>> = {
  quorate: { load: "postgres", title: "Quorate", isQuorate: true, start: (setup) => quorate(setup, "queue") },
  run: { load: "postgres", title: "Quorate with `run()`", isQuorate: true, start: (setup) => quorate(setup, "run") },
  eager: {
    load: "postgres",
    title: "Quorate with `eagerStart`",
    isQuorate: true,
    start: (setup) => quorate(setup, "eager"),
  },
  graphile: { load: "postgres", title: "graphile-worker", start: ({ url }) => graphile(url, "graphileWorker") },
  batched: {
    load: "postgres",
    title: "graphile-worker, batched",
    start: ({ url }) => graphile(url, "graphileBatched"),
  },
  dbos: { load: "postgres", title: "DBOS", start: ({ url }) => dbos(url) },
  "member-run": {
    load: "member",
    title: "Quorate with `run()`",
    isQuorate: true,
    start: (setup) => quorate(setup, "run"),
  },
  "member-eager": {
    load: "member",
    title: "Quorate with `eagerStart`",
    isQuorate: true,
    start: (setup) => quorate(setup, "eager"),
  },
  bullmq: { load: "member", title: "BullMQ", start: ({ url }) => bullMq(url) },
  separate: { load: "separate", title: "Quorate", isQuorate: true, start: quorateHalves },
  "separate-graphile": { load: "separate", title: "graphile-worker", start: ({ url }) => graphileHalves(url) },
};

async function connect({ url, checkout }: Setup): Promise<Quorate> {
  const entry = url.startsWith("postgres") ? "./postgres" : ".";
  const library = (await import(entryUrl(checkout, entry))) as {
    connect(url: string, options: object): Promise<Quorate>;
  };
  return await library.connect(url, { connectTimeoutMs: 60_000, timeoutMs: 60_000 });
}

async function quorate(setup: Setup, start: "queue" | "run" | "eager"): Promise<Run> {
  const type = (await connect(setup)).tasks.define("order", ({ n }: Payload) => n);
  type.start({ concurrency: CONCURRENCY, eagerStart: start === "eager" });
  // The version of `--against` may lack `run()`.
  if (start === "run" && typeof type.run === "function") return (n) => type.run({ n, text: TEXT });
  return async (n) => await (await type.submit({ n, text: TEXT })).result();
}

async function quorateHalves(setup: Setup): Promise<Halves> {
  const type = (await connect(setup)).tasks.type<Payload, void>("order");
  return {
    submit: (n) => type.submit({ n, text: TEXT }),
    work: async (handle) => type.work(({ n }) => handle(n), { concurrency: CONCURRENCY }),
  };
}

async function graphileHalves(url: string): Promise<Halves> {
  const client = await (await import("../postgres/subjects.ts")).graphileWorker.connect(url);
  return {
    submit: (n) => client.submit({ n, text: TEXT }),
    work: (handle) => client.work(CONCURRENCY, async ({ n }) => handle(n)),
  };
}

interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => { add(name: string, data: Payload): Promise<{ waitUntilFinished(events: unknown): Promise<number> }> };
  readonly QueueEvents: new (name: string, options: object) => { waitUntilReady(): Promise<unknown> };
  readonly Worker: new (
    name: string,
    handle: (job: { data: Payload }) => Promise<number>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown> };
}

async function bullMq(url: string): Promise<Run> {
  const library: string = "bullmq";
  const { Queue, QueueEvents, Worker } = (await import(library)) as BullMq;
  const options = { connection: { host: "127.0.0.1", port: Number(new URL(url).port) } };
  const [queue, events] = [new Queue("order", options), new QueueEvents("order", options)];
  const worker = new Worker("order", async ({ data }) => data.n, { ...options, concurrency: CONCURRENCY });
  await Promise.all([events.waitUntilReady(), worker.waitUntilReady()]);
  return async (n) => await (await queue.add("order", { n, text: TEXT })).waitUntilFinished(events);
}

/** graphile-worker has no results, so the handler sends a datagram to the caller's instance, at no cost to the database. */
async function graphile(url: string, name: "graphileWorker" | "graphileBatched"): Promise<Run> {
  const client = await (await import("../postgres/subjects.ts"))[name].connect(url);
  const waiting = new Map<number, (result: number) => void>();
  const socket = createSocket("udp4", (message) => waiting.get(Number(message))?.(Number(message)));
  await once(socket.bind(0, "127.0.0.1"), "listening");
  const text = String(socket.address().port).padEnd(TEXT.length, "x");
  await client.work(CONCURRENCY, async (job) => socket.send(String(job.n), Number.parseInt(job.text, 10), "127.0.0.1"));
  return async (n) => {
    const [result] = await Promise.all([
      new Promise<number>((resolve) => waiting.set(n, resolve)),
      client.submit({ n, text }),
    ]);
    waiting.delete(n);
    return result;
  };
}

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow(run: (input: Payload) => Promise<number>, options: object): (input: Payload) => Promise<number>;
}

/** The workflow runs in its caller. Through one of DBOS's queues, it would wait for a poll. */
async function dbos(systemDatabaseUrl: string): Promise<Run> {
  const library: string = "@dbos-inc/dbos-sdk";
  const { DBOS } = (await import(library)) as { DBOS: Dbos };
  const order = DBOS.registerWorkflow(async ({ n }) => n, { name: "order" });
  DBOS.setConfig({
    name: "bench",
    applicationVersion: "1",
    executorID: String(process.pid),
    systemDatabaseUrl,
    logLevel: "error",
    runAdminServer: false,
    enableOTLP: false,
  });
  await DBOS.launch();
  return (n) => order({ n, text: TEXT });
}
