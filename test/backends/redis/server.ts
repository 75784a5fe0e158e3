/** Runs a real Redis server on loopback. Call `missing(REDIS)` first, which installs it. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { fromConda, type Installable } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { ServerProcess } from "../../support/server-process.ts";

export const VALKEY: Installable = fromConda("Valkey", ["valkey-server=9.1.0"]);

/** The server under test, which is Valkey with `QUORATE_TEST_REDIS=valkey`. */
export const REDIS: Installable =
  process.env["QUORATE_TEST_REDIS"] === "valkey" ? VALKEY : fromConda("Redis", ["redis-server=8.8.0"]);

/** The oldest supported server. */
export const OLDEST_REDIS: Installable = fromConda("Redis 6.2", ["redis-server=6.2.6"]);

/** The settings with which a crash loses no write. Servers have Redis's default settings unless these are passed. */
export const DURABLE: readonly string[] = ["appendonly yes", "appendfsync always", 'save ""'];

const START_TIMEOUT_MS = 60_000;

export interface RedisSettings {
  /** Default: `REDIS`. */
  readonly program?: Installable;
  /** Additional lines of redis.conf. */
  readonly config?: readonly string[];
  /** The password of the default user. */
  readonly password?: string;
  readonly sentinel?: boolean;
}

export class RedisServer {
  readonly port: number;
  readonly process: ServerProcess = new ServerProcess({ name: "Redis" });
  readonly #settings: RedisSettings;

  private constructor(port: number, settings: RedisSettings) {
    this.port = port;
    this.#settings = settings;
    const lines = [
      "bind 127.0.0.1",
      `port ${port}`,
      ...(settings.sentinel ? [] : ["repl-diskless-sync-delay 0"]),
      ...(settings.password === undefined ? [] : [`requirepass ${JSON.stringify(settings.password)}`]),
      ...(settings.config ?? []),
    ];
    writeFileSync(join(this.process.folder, "redis.conf"), `${lines.join("\n")}\n`);
  }

  static async start(settings: RedisSettings = {}): Promise<RedisServer> {
    const server = new RedisServer(await freePort(), settings);
    await server.restart();
    return server;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** The URL, without credentials. */
  get url(): string {
    return `redis://${this.address}`;
  }

  /** Runs redis-cli and returns its trimmed output. Rejects on an error reply. */
  async cli(...args: string[]): Promise<string> {
    const { stdout } = await promisify(execFile)(
      join(REDIS.directory, "bin", "redis-cli"),
      ["-e", "-h", "127.0.0.1", "-p", String(this.port), ...args],
      { env: { ...process.env, REDISCLI_AUTH: this.#settings.password } },
    );
    return stdout.trim();
  }

  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    process.kill(this.process.pid ?? assert.fail("Redis is not running"), signal);
  }

  /** Kills the server with SIGKILL and keeps its data. */
  kill(): Promise<void> {
    return this.process.kill();
  }

  /** Kills the server if it runs, starts it on the same port and data, and waits until it serves. */
  async restart(): Promise<void> {
    await this.kill();
    const args = ["redis.conf", ...(this.#settings.sentinel ? ["--sentinel"] : [])];
    this.process.start(join((this.#settings.program ?? REDIS).directory, "bin", "redis-server"), args);
    const deadline = performance.now() + START_TIMEOUT_MS;
    while ((await this.cli("PING").catch(() => "")) !== "PONG") {
      if (!this.process.isRunning || performance.now() > deadline)
        throw new Error(`Redis did not start:\n${this.process.log}`);
      await sleep(25);
    }
  }

  /** Kills the server and removes its data. */
  stop(): Promise<void> {
    return this.process.remove();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
