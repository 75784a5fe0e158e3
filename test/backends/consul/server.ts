/** Runs Consul servers on loopback, with data that survives a restart. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../support/eventually.ts";
import { fromConda, type Installable } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { ServerProcess } from "../../support/server-process.ts";

export const CONSUL: Installable = fromConda("Consul", ["consul=1.7.3"]);
export const CONSUL_BINARY: string = join(CONSUL.directory, "bin", "consul");

export interface ConsulSettings {
  /** Enables ACLs that deny by default, with this management token. */
  readonly token?: string;
  /**
   * Additional settings for the agent's configuration. If they include `cert_file`, the agent also listens on
   * `httpsPort`. If they include `datacenter`, it can `federate`.
   */
  readonly config?: Readonly<Record<string, unknown>>;
}

const OFFSETS = { https: 1, server: 2, serf: 3, wan: 4 };

export class ConsulServer {
  readonly port: number;
  readonly httpsPort: number;
  readonly url: string;
  readonly origin: string;
  readonly #token: string;
  readonly #process = new ServerProcess({ name: "Consul", env: { CHECKPOINT_DISABLE: "1" } });

  static async start(settings: ConsulSettings = {}): Promise<ConsulServer> {
    const [server] = await ConsulServer.cluster(1, settings);
    assert.ok(server);
    return server;
  }

  static async cluster(size: number, settings: ConsulSettings = {}): Promise<ConsulServer[]> {
    const ports = await Promise.all(Array.from({ length: size }, () => freePort(Object.values(OFFSETS))));
    const servers = ports.map((port) => new ConsulServer(port, ports, settings));
    await Promise.all(servers.map((server) => server.restart()));
    return servers;
  }

  private constructor(port: number, cluster: readonly number[], { token, config = {} }: ConsulSettings) {
    this.port = port;
    this.httpsPort = port + OFFSETS.https;
    this.url = `consul://127.0.0.1:${port}`;
    this.origin = `http://127.0.0.1:${port}`;
    this.#token = token ?? "";
    const settings = {
      server: true,
      node_name: `node-${port}`,
      node_id: randomUUID(),
      data_dir: "data",
      bind_addr: "127.0.0.1",
      client_addr: "127.0.0.1",
      bootstrap_expect: cluster.length,
      retry_join: cluster.filter((other) => other !== port).map((other) => `127.0.0.1:${other + OFFSETS.serf}`),
      retry_interval: "1s",
      disable_update_check: true,
      // A single server has no peers to time out, so this only shortens the wait for its first election.
      ...(cluster.length === 1 && { performance: { raft_multiplier: 1 } }),
      ports: {
        http: port,
        https: "cert_file" in config ? this.httpsPort : -1,
        server: port + OFFSETS.server,
        serf_lan: port + OFFSETS.serf,
        serf_wan: "datacenter" in config ? port + OFFSETS.wan : -1,
        dns: -1,
        grpc: -1,
      },
      ...(token === undefined
        ? {}
        : {
            primary_datacenter: "dc1",
            acl: { enabled: true, default_policy: "deny", tokens: { master: token, agent: token } },
          }),
      ...config,
    };
    writeFileSync(join(this.#process.folder, "config.json"), JSON.stringify(settings));
  }

  /**
   * Calls the HTTP API as an operator. A string body is sent unchanged, and any other body as JSON. Returns null for
   * status 404.
   */
  async call<T>(method: string, path: string, body?: unknown): Promise<T | null> {
    const response = await fetch(`${this.origin}/v1/${path}`, {
      method,
      headers: { "x-consul-token": this.#token, connection: "close" },
      ...(body === undefined ? {} : { body: typeof body === "string" ? body : JSON.stringify(body) }),
    });
    const text = await response.text();
    assert.ok(response.ok || response.status === 404, `${method} ${path}: ${response.status} ${text}`);
    return response.ok && text !== "" ? (JSON.parse(text) as T) : null;
  }

  async federate(other: ConsulServer): Promise<void> {
    await this.call("PUT", `agent/join/127.0.0.1:${other.port + OFFSETS.wan}?wan=1`);
  }

  async isLeader(): Promise<boolean> {
    return (await this.call("GET", "status/leader")) === `127.0.0.1:${this.port + OFFSETS.server}`;
  }

  /** Kills the server if it runs, starts it on its data, and waits until its node is healthy and its ACLs work. */
  async restart(): Promise<void> {
    await this.kill();
    this.#process.start(CONSUL_BINARY, ["agent", "-config-file", "config.json"]);
    const isHealthy = async (): Promise<void> => {
      assert.ok(this.#process.isRunning, this.#process.log);
      const checks = await this.call<{ CheckID: string; Status: string }[]>(
        "GET",
        `health/node/node-${this.port}?consistent`,
      );
      assert.equal(checks?.find((check) => check.CheckID === "serfHealth")?.Status, "passing");
      // A server starts in legacy ACL mode, in which it rejects the policy and token routes.
      if (this.#token !== "") await this.call("GET", "acl/policies");
    };
    await eventually("Consul is ready", isHealthy, { withinMs: 60_000, everyMs: 200 });
  }

  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    process.kill(this.#process.pid ?? assert.fail("Consul is not running"), signal);
  }

  kill(): Promise<void> {
    return this.#process.kill();
  }

  remove(): Promise<void> {
    return this.#process.remove();
  }
}
