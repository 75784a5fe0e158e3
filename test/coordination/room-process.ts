/** A `RoomOwner` in a process of its own, which ends with its parent. The child runs this same file. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import type { Quorate } from "../../src/index.ts";
import { RoomOwner } from "./room-owner.ts";

/** The least time for which the manual tells an owner to keep responding with status 421. */
const LINGER_MS = 2_000;
const OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000 } as const;

/** @param store the URL of a member, or a connection string of PostgreSQL */
export async function connectTo(store: string): Promise<Quorate> {
  const { connect } = await (store.startsWith("postgres")
    ? import("../../src/backends/postgres/index.ts")
    : import("../../src/index.ts"));
  return await connect(store, OPTIONS);
}

export class RoomProcess implements Disposable {
  readonly url: string;
  readonly #child: ChildProcess;

  static async start(store: string): Promise<RoomProcess> {
    const child = fork(import.meta.filename, [store], { execArgv: [] });
    process.once("exit", () => child.kill("SIGKILL"));
    const [url] = await Promise.race([once(child, "message"), once(child, "exit")]);
    if (typeof url !== "string") throw new Error(`an owner exited with ${url} while it started`);
    return new RoomProcess(child, url);
  }

  private constructor(child: ChildProcess, url: string) {
    this.#child = child;
    this.url = url;
  }

  own(name: string, ttlMs: number): this {
    this.#child.send({ name, ttlMs });
    return this;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Stops the process as a deploy does. */
  async stop(): Promise<void> {
    this.signal("SIGTERM");
    const [code] = await once(this.#child, "exit");
    if (code !== 0) throw new Error(`an owner exited with ${code} while it stopped`);
  }

  [Symbol.dispose](): void {
    this.signal("SIGKILL");
  }
}

if (import.meta.main) {
  const owner = await RoomOwner.start(await connectTo(process.argv[2] as string));
  process.on("message", ({ name, ttlMs }: { name: string; ttlMs: number }) => owner.own(name, ttlMs));
  process.on("disconnect", () => process.exit(1));
  process.send?.(owner.url);
  await once(process, "SIGTERM");
  await owner.handOver();
  await delay(LINGER_MS);
  await owner.close();
  process.exit(0);
}
