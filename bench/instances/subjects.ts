/** What one instance of the application does with each library. A process loads only the library that it measures. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { type Payload, TEXT } from "../work/subject.ts";

const CONCURRENCY = 10;

/** Submits a task whose result is `n`, and waits for that result. */
export type Run = (n: number) => Promise<number>;

export const SUBJECTS = {
  quorate: { title: "Quorate", start: (url: string): Promise<Run> => quorate(url, false) },
  eager: { title: "Quorate with `eagerStart`", start: (url: string): Promise<Run> => quorate(url, true) },
  graphile: { title: "graphile-worker", start: (url: string): Promise<Run> => graphile(url, "graphileWorker") },
  batched: {
    title: "graphile-worker, batched",
    start: (url: string): Promise<Run> => graphile(url, "graphileBatched"),
  },
  dbos: { title: "DBOS", start: (url: string): Promise<Run> => dbos(url) },
} as const;

export type SubjectName = keyof typeof SUBJECTS;

async function quorate(url: string, eagerStart: boolean): Promise<Run> {
  const { connect } = await import("../../src/client/backends/postgres/index.ts");
  const q = await connect(url, { defaults: "0.8", connectTimeoutMs: 60_000, timeoutMs: 60_000 });
  const type = q.tasks.define("order", ({ n }: Payload) => n);
  type.start({ concurrency: CONCURRENCY, eagerStart });
  return async (n) => await (await type.submit({ n, text: TEXT })).result();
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
