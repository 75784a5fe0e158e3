/** Loads the headers and TLS settings for a request. Files are read each time, because the kubelet rotates them. */
import { readFileSync } from "node:fs";
import type { AgentOptions, RequestOptions } from "node:https";
import { authFailed } from "../../client/drivers/errors.ts";
import { hasKeyText } from "../../shared/arguments/secret-text.ts";
import { Trust } from "../../shared/node/trust.ts";
import type { ClusterConfig } from "./config.ts";
import type { ClientLibrary, KubeConfig } from "./library.ts";

export interface RequestCredentials {
  readonly headers: Readonly<Record<string, string>>;
  readonly tls: AgentOptions;
}

export class Credentials {
  readonly #library: ClientLibrary;
  readonly #config: ClusterConfig;
  /** Runs exec plugins and auth providers, and caches their results until they expire. */
  #provider: KubeConfig | null = null;
  #pending: Promise<RequestCredentials> | null = null;

  constructor(library: ClientLibrary, config: ClusterConfig) {
    this.#library = library;
    this.#config = config;
  }

  /** Returns the credentials for a request. Concurrent calls share one run of a plugin. */
  get(): Promise<RequestCredentials> {
    this.#pending ??= this.#load().finally(() => {
      this.#pending = null;
    });
    return this.#pending;
  }

  /** Discards cached credentials that the server has rejected. */
  invalidate(): void {
    if (this.#pending === null) this.#provider = null;
  }

  async #load(): Promise<RequestCredentials> {
    const { cluster, user, tokenFile, impersonatedUser, source } = this.#config;
    if (this.#provider === null) {
      this.#provider = new this.#library.KubeConfig();
      // Without this flag the library refuses plain HTTP, which kubectl proxy serves.
      const skipTLSVerify = cluster.skipTLSVerify || cluster.server.startsWith("http:");
      this.#provider.loadFromClusterAndUser({ ...cluster, skipTLSVerify }, user);
    }
    const headers: Record<string, string> = {};
    const options: RequestOptions = { headers };
    try {
      await this.#provider.applyToHTTPSOptions(options);
      if (options.auth) headers["Authorization"] = `Basic ${Buffer.from(options.auth).toString("base64")}`;
      if (tokenFile !== undefined) headers["Authorization"] = `Bearer ${readFileSync(tokenFile, "utf8")}`;
    } catch (error) {
      this.#provider = null;
      // Do not expose the original error, which may contain secrets: a JSON error quotes the plugin's output, and a
      // spawn error carries its arguments.
      const isMalformed = user.exec && (error instanceof SyntaxError || error instanceof TypeError);
      const { message, path = "" } = error as NodeJS.ErrnoException;
      const shown = hasKeyText(path)
        ? "a path holds key or certificate text: name a file, or use the -data field"
        : message;
      const why = isMalformed ? "the exec plugin did not print an ExecCredential" : shown.trim();
      throw authFailed(`cannot load the credentials of ${source}: ${why || "the exec plugin failed"}`);
    }
    if (headers["Authorization"]) headers["Authorization"] = headers["Authorization"].trim();
    if (impersonatedUser) headers["Impersonate-User"] = impersonatedUser;
    const { ca, cert, key, servername, rejectUnauthorized = true } = options;
    const trust = ca ? Trust.of([ca].flat().join("\n")).options : {};
    return { headers, tls: { ...trust, cert, key, rejectUnauthorized, ...(servername && { servername }) } };
  }
}
