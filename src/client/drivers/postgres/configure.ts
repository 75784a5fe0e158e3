/**
 * Prepares `pg` for the connections that the PostgreSQL store and the participant open. Each parameter is honoured, named in a
 * warning, or refused if it concerns security or the target. No message contains a secret.
 */
import { existsSync } from "node:fs";
import type { ConnectionOptions } from "node:tls";
import { callbackify } from "node:util";
import { hasKeyText } from "../../../shared/arguments/secret-text.ts";
import type { TlsOptions } from "../../connection/grpc/options.ts";
import { messageOf } from "../../context/error-message.ts";
import { bindChannel, bindingModeOf, checkCanBind } from "./channel-binding.ts";
import { securePool } from "./driver-pool.ts";
import { applyFiles, environmentSettings, nameVariables } from "./environment.ts";
import { type Address, isPort, nameOf, PrimaryFinder, takeHosts } from "./hosts.ts";
import { type Config, checkParameters, copyOf, type Purpose } from "./parameters.ts";
import { hidePasswordErrors } from "./password.ts";
import type { DriverClass, DriverClient } from "./pg-client.ts";
import { checkRequirements, requirementsOf, type Setting } from "./requirements.ts";
import { applyTls } from "./tls.ts";
import { PostgresUrl, warnOf } from "./url.ts";

export interface Configured {
  /** A subclass of `pg.Client`, to be created with `config`. */
  readonly Client: DriverClass;
  readonly config: Config;
  /** The hosts and their ports. */
  readonly address: string;
}

const UPGRADE = "is ignored by this version of pg: upgrade pg";

/** Whether this is the client of `pg.native`, which uses libpq and exposes no socket. */
export function isNative(Client: DriverClass, options: object): boolean {
  try {
    return new Client(copyOf(options, { connectionString: undefined, stream: undefined })).connection === undefined;
  } catch {
    // `configure` reports invalid options.
    return false;
  }
}

/**
 * @param options those of a `pg.Pool`. They are not changed.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function configure(Base: DriverClass, options: object, purpose: Purpose, tls?: TlsOptions): Configured {
  const config = copyOf(options);
  const { connectionString } = config as { readonly connectionString?: string };
  const url = new PostgresUrl(connectionString || undefined, purpose === "store" ? "connect" : "postgres");
  const given = requirementsOf(url, config);
  const variables = environmentSettings(given, tls);
  const isOnlyUrl = Boolean(connectionString) && tls === undefined && config["ssl"] === undefined;
  const requirements = [...given, ...(isOnlyUrl ? applyFiles(url, variables) : variables)];
  const binding = bindingModeOf(url, requirements);
  checkParameters(url, config, purpose);
  const override = applyTls(url, config, tls, variables);
  const listed = takeHosts(url, config);
  if (connectionString) config["connectionString"] = String(url);
  const sample = sampleOf(Base, config, url, variables);
  const addresses = listed.map(({ host, port }) => ({ host, port: port || sample.port }));
  const sslOf = ({ ssl }: DriverClient, host: string): ConnectionOptions | false => {
    if (!ssl) return false;
    // `pg` hides the key from enumeration.
    const derived = ssl === true ? {} : { ...ssl, key: ssl.key };
    return override?.(derived, host) ?? derived;
  };
  const hosts = (addresses.length > 0 ? addresses : [sample]).map(({ host }) => host);
  const effective = { ssl: sslOf(sample, sample.host), hosts, database: sample.connectionParameters.database };
  checkRequirements(url, requirements, options as Config, effective);
  if (binding === "require") checkCanBind(url, requirements, sample, effective);
  if (binding === "prefer" && sample.enableChannelBinding === undefined) warnOf("channel_binding", UPGRADE);
  checkSupport(Base, sample, config, url);

  const prepare = (client: DriverClient, { host, port }: Address): DriverClient => {
    for (const settings of [client, client.connectionParameters]) Object.assign(settings, { host, port });
    if (purpose === "store") client.connectionParameters.query_timeout = undefined;
    if (override && client.ssl) client.connection.ssl = sslOf(client, host);
    hidePasswordErrors(client);
    bindChannel(client, binding);
    return client;
  };
  const finder = new PrimaryFinder(addresses, (address) => prepare(new Base(config), address), purpose !== "store");

  class Client extends Base {
    override connect(callback?: (error?: unknown) => void): Promise<unknown> | undefined {
      if (addresses.length === 0 && callback !== undefined) {
        prepare(this, this);
        return super.connect((error) => callback(nameVariables(error, variables)));
      }
      const open = async (): Promise<unknown> => {
        const address = addresses.length === 0 ? this : await finder.find(this.connection.stream);
        // Connecting would reopen the socket.
        if (this.connection.stream.destroyed) throw new Error("the connection was closed while it opened");
        prepare(this, address);
        return await super.connect();
      };
      const connecting = open().catch((error: unknown) => {
        throw nameVariables(error, variables);
      });
      if (callback === undefined) return connecting;
      callbackify(() => connecting)(callback);
      return undefined;
    }
  }
  return { Client, config, address: addresses.map(nameOf).join(",") || nameOf(sample) };
}

/** Returns the options for a participant's own `pg.Pool`. */
export function poolOptions(Default: DriverClass, options: object): object {
  const Base = (options as { readonly Client?: DriverClass }).Client ?? Default;
  if (isNative(Base, options)) {
    securePool({ Client: Base, options });
    return options;
  }
  let configured: Configured | undefined;
  // The pool calls it with `new`. A failure is not kept, because a missing certificate file may appear later.
  function Client(): DriverClient {
    configured ??= configure(Base, options, "participant");
    return new configured.Client(configured.config);
  }
  // `Client` has the password and redacts its errors, so `withoutPassword` must not.
  return { ...options, Client, password: undefined };
}

/** Lets `pg` parse the settings. Its errors may contain a secret, so they are replaced. */
function sampleOf(
  Base: DriverClass,
  config: Config,
  url: PostgresUrl,
  variables: readonly Setting[] = [],
): DriverClient {
  try {
    // A client calls the `stream` factory when it is created, and that of a cloud connector opens a socket.
    return new Base(copyOf(config, { stream: undefined }));
  } catch (error) {
    const { code, path, syscall } = error as NodeJS.ErrnoException;
    if (syscall !== undefined) {
      // The content of a key may have been given in place of its path.
      const isShown = path !== undefined && path.length < 160 && !path.includes("-----") && !hasKeyText(path);
      // The error for a directory has no path.
      const variable = variables.find(({ value }) => (code === "EISDIR" ? existsSync(`${value}/.`) : value === path));
      if (variable !== undefined)
        throw url.invalid(
          `has ${variable.name}, whose file${isShown ? ` ${path}` : ""} cannot be read (${code})`,
          "environment",
        );
      const file = isShown ? `the file ${path}` : "a file in sslrootcert, sslcert or sslkey";
      throw url.invalid(`names ${file}, which cannot be read (${code})`);
    }
    const message = messageOf(error);
    if (message.includes("sslnegotiation"))
      throw url.invalid("has an invalid sslnegotiation: use postgres, or direct with TLS");
    throw url.invalid(
      message.includes("verify-ca") ? "has sslmode=verify-ca without a CA: add sslrootcert" : "is malformed",
    );
  }
}

/** Checks what the installed `pg` has made of the settings. */
function checkSupport(Base: DriverClass, sample: DriverClient, config: Config, url: PostgresUrl): void {
  const port = url.get("port");
  if (port !== undefined) {
    if (!isPort(sample.port)) throw url.invalid("has an invalid port: give one from 1 to 65535");
    if (Number(port) !== sample.port) warnOf("port", "is not applied as written: give one port, after the host");
  }
  if (config["sslnegotiation"] === "direct" && sample.sslNegotiation !== "direct") warnOf("sslnegotiation", UPGRADE);
  if (url.get("sslpassword") !== undefined && !(typeof sample.ssl === "object" && (sample.ssl.key || sample.ssl.pfx))) {
    warnOf("sslpassword", "is ignored: give the key that it decrypts in sslkey");
  }
  const compatibility = url.get("uselibpqcompat") ?? "false";
  if (compatibility === "true") {
    const connectionString = "postgres://localhost?uselibpqcompat=true&sslmode=require";
    const { ssl } = sampleOf(Base, copyOf(config, { connectionString }), url);
    if (typeof ssl === "object" && ssl.rejectUnauthorized !== false) warnOf("uselibpqcompat", UPGRADE);
  } else if (compatibility !== "false") warnOf("uselibpqcompat", "is ignored: use true or false");
}
