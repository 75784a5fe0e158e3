/** Takes an application through its start, an idle period, a steady load and a rolling deploy. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { cpuMs } from "../cpu-time.ts";

const TASKS_PER_SECOND = 10;
const INPUT_BYTES = 1_000;
const DELAYED_TASKS = 2_000;
const WARM_UP_MS = 10_000;
/** Longer than a fleet's call for help lasts. */
const COOL_DOWN_MS = 12_000;
/** How long a new process runs beside the one that it replaces. */
const OVERLAP_MS = 3_000;
const START_TIMEOUT_MS = 60_000;

export type Shape = Readonly<Record<"types" | "processes" | "delayMs" | "seconds", number>>;
export type Figures = Record<"loadCpu" | "idleCpu" | "startCpu" | "deployWait" | "received" | "memory", number>;

export interface Subject {
  /** The path of `client.mjs` in the project. */
  readonly script: string;
  readonly library: string;
  readonly url: string;
  readonly serverMs: () => number;
}

/** A proxy that delays and counts the server's responses. */
async function openLink(serverUrl: string, delayMs: number): Promise<Disposable & { url: string; bytes: number }> {
  const { host, hostname, port } = new URL(serverUrl);
  const later = (act: () => unknown): unknown => setTimeout(act, delayMs);
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: hostname, port: Number(port), noDelay: true });
    for (const socket of [client, server]) socket.on("error", () => undefined);
    client.on("data", (data) => server.write(data)).on("close", () => server.end());
    server.on("close", () => later(() => client.end()));
    server.on("data", (data) => {
      link.bytes += data.length;
      later(() => client.write(data));
    });
  });
  await once(proxy.listen({ port: 0, host: "127.0.0.1", backlog: 4_096 }), "listening");
  const url = serverUrl.replace(host, `127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  const link = { url, bytes: 0, [Symbol.dispose]: () => void proxy.close() };
  return link;
}

class Application implements AsyncDisposable {
  readonly processes = new Set<ChildProcess>();
  /** Each task's time from submission to start. */
  readonly waitsMs: number[] = [];
  readonly #command: readonly [string, string[]];
  readonly #types: number;
  readonly #pending = new Map<number, (value?: unknown) => void>();
  #submitted = 0;
  #seed = 1;
  readonly #body = Array.from({ length: INPUT_BYTES }, () => Math.floor(36 * this.#random()).toString(36)).join("");

  constructor({ script, library }: Subject, url: string, types: number) {
    this.#command = [script, [library, url, `${types}`]];
    this.#types = types;
  }

  /** Park and Miller's generator, so that all runs get the same tasks. */
  #random(): number {
    this.#seed = (this.#seed * 48_271) % 2_147_483_647;
    return this.#seed / 2_147_483_647;
  }

  async launch(): Promise<ChildProcess> {
    const child = fork(...this.#command);
    this.processes.add(child);
    child.on("exit", (code) => {
      if (code !== 0) throw new Error(`a process of the application exited with code ${code}`);
    });
    child.on("message", ({ id = -1, waitMs }: { id?: number; waitMs?: number }) =>
      waitMs === undefined ? this.#pending.get(id)?.() : this.waitsMs.push(waitMs),
    );
    await once(child, "message");
    return child;
  }

  call(child: ChildProcess, ...message: unknown[]): Promise<unknown> {
    child.send([this.#pending.size, ...message]);
    return new Promise((resolve) => this.#pending.set(this.#pending.size, resolve));
  }

  async stop(child: ChildProcess): Promise<void> {
    await this.call(child, "stop");
    this.processes.delete(child);
    child.disconnect();
    await once(child, "exit");
  }

  submit(producer: ChildProcess, type: number): Promise<unknown> {
    this.#submitted += 1;
    return this.call(producer, "submit", `type-${type}`, { at: Date.now(), body: this.#body });
  }

  async untilStarted(): Promise<void> {
    for (const end = Date.now() + START_TIMEOUT_MS; this.waitsMs.length < this.#submitted; await sleep(20)) {
      if (Date.now() > end) throw new Error(`${this.#submitted - this.waitsMs.length} tasks have not started`);
    }
  }

  /** Submits at random intervals. The nth type gets tasks in proportion to 1/n. */
  async loadDuring(producer: ChildProcess, work: Promise<unknown>): Promise<void> {
    const ended = new AbortController();
    void work.then(() => ended.abort());
    for (let dueAt = performance.now(); !ended.signal.aborted; await sleep(Math.max(0, dueAt - performance.now()))) {
      void this.submit(producer, Math.floor((this.#types + 1) ** this.#random()) - 1);
      dueAt -= (1_000 / TASKS_PER_SECOND) * Math.log(this.#random());
    }
    await this.untilStarted();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.processes) child.disconnect();
    await Promise.all(Array.from(this.processes, (child) => once(child, "exit")));
  }
}

export async function measure(subject: Subject, { types, processes, delayMs, seconds }: Shape): Promise<Figures> {
  using link = await openLink(subject.url, delayMs);
  await using app = new Application(subject, link.url, types);
  const usedMs = (): number => cpuMs([...app.processes]) + subject.serverMs();
  const phase = async (run: () => Promise<unknown>): Promise<Record<"cpuMs" | "bytes" | "ms", number>> => {
    const [used, bytes, startedAt] = [usedMs(), link.bytes, performance.now()];
    await run();
    return { cpuMs: usedMs() - used, bytes: link.bytes - bytes, ms: performance.now() - startedAt };
  };

  const producer = await app.launch();
  for (let n = 0; n < types; n++) await app.call(producer, "delay", `type-${n}`, Math.ceil(DELAYED_TASKS / types));
  const workers = await Promise.all(Array.from({ length: processes }, () => app.launch()));
  const start = await phase(async () => {
    await Promise.all(workers.map((worker) => app.call(worker, "work")));
    for (let n = 0; n < types; n++) await app.submit(producer, n);
    await app.untilStarted();
  });
  await app.loadDuring(producer, sleep(WARM_UP_MS));
  await sleep(COOL_DOWN_MS);
  const idle = await phase(() => sleep(1_000 * seconds));
  const load = await phase(() => app.loadDuring(producer, sleep(1_000 * seconds)));
  const rssKib = Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${workers[0]?.pid}/status`, "utf8"))?.[1]);

  const startedBefore = app.waitsMs.length;
  const deploy = async (): Promise<void> => {
    for (const old of workers) {
      await app.call(await app.launch(), "work");
      await sleep(OVERLAP_MS);
      await app.stop(old);
    }
  };
  await app.loadDuring(producer, deploy());
  const waitsMs = app.waitsMs.slice(startedBefore).sort((a, b) => a - b);
  return {
    loadCpu: (1_000 * load.cpuMs) / load.ms,
    idleCpu: (1_000 * idle.cpuMs) / idle.ms,
    startCpu: start.cpuMs,
    deployWait: waitsMs[Math.floor(0.99 * waitsMs.length)] ?? Number.NaN,
    received: load.bytes / load.ms,
    memory: rssKib / 1_024,
  };
}
