/**
 * Runs a real kube-apiserver with RBAC on loopback, by default with its own etcd. It runs no controllers and no nodes.
 */
import assert from "node:assert/strict";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { eventually } from "../../support/eventually.ts";
import { fromConda, type Installable } from "../../support/install.ts";
import { freePort, freeUrl } from "../../support/ports.ts";
import { ETCD, missing } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";

export const KUBE_APISERVER: Installable = fromConda("kube-apiserver", ["kubernetes-server=1.34.3"]);

export const ADMIN_TOKEN = "admin-token";

/**
 * Installs kube-apiserver if necessary. Returns the reason to skip if it or etcd is unavailable, and otherwise false.
 */
export function missingApiServer(): string | false {
  return missing(ETCD) || missing(KUBE_APISERVER);
}

/** Fields of a kubeconfig's entries. `user` replaces the administrator; the others are merged with the defaults. */
export interface KubeconfigFields {
  readonly cluster?: object;
  readonly user?: object;
  readonly context?: object;
}

export class ApiServer {
  readonly port: number;
  readonly #etcd = new ServerProcess({ name: "etcd" });
  readonly #process = new ServerProcess({ name: "kube-apiserver", env: { GOGC: "400" } });
  /** The flags of the server's own etcd, or null if the caller runs the storage. */
  readonly #etcdFlags: readonly string[] | null;
  readonly #flags: readonly string[];

  private constructor(port: number, etcdFlags: readonly string[] | null, flags: readonly string[]) {
    this.port = port;
    this.#etcdFlags = etcdFlags;
    this.#flags = flags;
  }

  /**
   * Starts a server and points this process's environment variables at it, so that no client connects to a cluster that
   * is configured on the machine.
   *
   * @param flags additional flags of kube-apiserver
   */
  static async start(flags: readonly string[] = []): Promise<ApiServer> {
    const [clientUrl, peerUrl] = await Promise.all([freeUrl(), freeUrl()]);
    const etcdFlags = [
      `--listen-client-urls=${clientUrl}`,
      `--advertise-client-urls=${clientUrl}`,
      `--listen-peer-urls=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=default=${peerUrl}`,
    ];
    return ApiServer.#start(etcdFlags, [`--etcd-servers=${clientUrl}`, ...flags]);
  }

  /**
   * Like `start`, but stores the data in the running etcd-compatible cluster at `endpoints` instead of starting its own
   * etcd.
   */
  static startOn(endpoints: readonly string[], flags: readonly string[]): Promise<ApiServer> {
    return ApiServer.#start(null, [`--etcd-servers=${endpoints.join(",")}`, ...flags]);
  }

  static async #start(etcdFlags: readonly string[] | null, flags: readonly string[]): Promise<ApiServer> {
    const server = new ApiServer(await freePort(), etcdFlags, flags);
    server.setEnvironment();
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(join(server.folder, "sa.key"), privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(join(server.folder, "tokens.csv"), `${ADMIN_TOKEN},admin,1,system:masters\n`);
    try {
      await server.#launch();
    } catch (error) {
      await server.stop();
      throw error;
    }
    return server;
  }

  /** A temporary folder that `stop` removes. */
  get folder(): string {
    return this.#process.folder;
  }

  get log(): string {
    return this.#process.log;
  }

  get caFile(): string {
    return join(this.folder, "apiserver.crt");
  }

  /** Sets the environment variables through which a client finds its cluster, so that they point at this server. */
  setEnvironment(): void {
    process.env["KUBECONFIG"] = this.kubeconfig();
    process.env["KUBERNETES_SERVICE_HOST"] = "127.0.0.1";
    process.env["KUBERNETES_SERVICE_PORT"] = String(this.port);
  }

  /** Writes a kubeconfig whose cluster, user and context are all named `test`, and returns its path. */
  kubeconfig({ cluster, user = { token: ADMIN_TOKEN }, context }: KubeconfigFields = {}): string {
    const server = `https://127.0.0.1:${this.port}`;
    return this.file({
      apiVersion: "v1",
      kind: "Config",
      "current-context": "test",
      clusters: [{ name: "test", cluster: { server, "certificate-authority": this.caFile, ...cluster } }],
      users: [{ name: "test", user }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test", ...context } }],
    });
  }

  /** Writes text or JSON to a new file in `folder`, and returns its path. */
  file(content: string | object): string {
    const path = join(this.folder, randomUUID());
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
    return path;
  }

  /** Sends a request as the administrator. Throws unless it succeeds. `PATCH` takes a JSON merge patch. */
  async call<T>(method: string, path: string, body?: object): Promise<T> {
    const response = await this.send(method, path, body);
    const content = await text(response);
    assert.ok((response.statusCode ?? 500) < 300, `${method} ${path}: ${response.statusCode} ${content}`);
    return (response.headers["content-type"] === "application/json" ? JSON.parse(content) : content) as T;
  }

  /** Like `call`, but returns the unread response, whatever its status. */
  async send(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const outgoing = request(`https://127.0.0.1:${this.port}${path}`, {
      method,
      ca: readFileSync(this.caFile),
      headers: { authorization: `Bearer ${ADMIN_TOKEN}`, "content-type": type },
      agent: false,
    });
    const [response] = (await once(outgoing.end(JSON.stringify(body)), "response")) as [IncomingMessage];
    return response;
  }

  /** Kills the API server, and its own etcd if it has one, and starts them again on the same data. */
  async restart(whileStopped?: () => Promise<void>): Promise<void> {
    await Promise.all([this.#process.kill(), this.#etcd.kill()]);
    await whileStopped?.();
    await this.#launch();
  }

  async stop(): Promise<void> {
    await this.#process.remove();
    await this.#etcd.remove();
  }

  async #launch(): Promise<void> {
    if (this.#etcdFlags !== null) this.#etcd.start("etcd", this.#etcdFlags);
    const start = (): void =>
      this.#process.start(join(KUBE_APISERVER.directory, "bin", "kube-apiserver"), [
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        `--secure-port=${this.port}`,
        "--endpoint-reconciler-type=none",
        "--cert-dir=.",
        "--token-auth-file=tokens.csv",
        "--authorization-mode=RBAC",
        "--service-account-key-file=sa.key",
        "--service-account-signing-key-file=sa.key",
        `--service-account-issuer=https://127.0.0.1:${this.port}`,
        ...this.#flags,
      ]);
    const ready = async (): Promise<void> => {
      // Start the server again if it has exited. It exits when one of its start-up hooks times out, which can happen on
      // an overloaded machine.
      if (!this.#process.isRunning) start();
      await this.call("GET", "/readyz");
      await this.call("GET", "/api/v1/namespaces/default");
    };
    await eventually("kube-apiserver is ready", ready, { withinMs: 45_000, everyMs: 250 }).catch((cause: unknown) => {
      throw new Error(`kube-apiserver did not start:\n${this.#process.log}`, { cause });
    });
  }
}
