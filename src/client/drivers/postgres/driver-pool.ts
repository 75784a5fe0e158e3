/** Checks a participant's pool whose clients Quorate does not configure: the application's own, or one of `pg.native`. */
import type { ConnectionOptions } from "node:tls";
import { bindChannel, bindingModeOf, checkCanBind } from "./channel-binding.ts";
import { environmentSettings } from "./environment.ts";
import { type Config, copyOf } from "./parameters.ts";
import type { DriverClass, DriverClient } from "./pg-client.ts";
import { checkRequirements, requirementsOf } from "./requirements.ts";
import { PostgresUrl } from "./url.ts";

const binding = new WeakSet<DriverClass>();

/**
 * Refuses the settings that `pg` would drop. If they require channel binding, replaces the pool's `Client` with a
 * subclass that enforces it, because the participant cannot choose which of the pool's connections it gets.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function securePool(pool: object): void {
  const { Client, options } = pool as { readonly Client?: DriverClass; readonly options?: Config };
  // libpq applies all of a nativeConnectionString.
  if (typeof Client !== "function" || options === undefined || options["nativeConnectionString"]) return;
  const { connectionString } = options as { readonly connectionString?: string };
  const url = new PostgresUrl(connectionString || undefined, "postgres");
  const given = requirementsOf(url, options);
  const variables = environmentSettings(given);
  if (given.length + variables.length === 0) return;
  const sample = trySample(Client, options);
  // Under `pg.native`, libpq reads its variables itself.
  const settings = sample !== undefined && sample.connection === undefined ? given : [...given, ...variables];
  const mode = bindingModeOf(url, settings);
  if (sample !== undefined) {
    const { host, database } = sample.connectionParameters;
    const effective = { ssl: sslOf(sample), hosts: [host], database };
    if (mode === "require") checkCanBind(url, settings, sample, effective);
    checkRequirements(url, settings, options, effective);
  }
  if (mode !== "require" || binding.has(Client)) return;
  class BindingClient extends Client {
    constructor(config: object) {
      super(config);
      bindChannel(this, mode);
    }
  }
  binding.add(BindingClient);
  Object.assign(pool, { Client: BindingClient });
}

function trySample(Client: DriverClass, options: Config): DriverClient | undefined {
  try {
    return new Client(copyOf(options, { stream: undefined }));
  } catch {
    // The pool reports this error when it connects.
    return undefined;
  }
}

function sslOf({ connection, connectionParameters: { ssl } }: DriverClient): ConnectionOptions | false {
  if (connection !== undefined) return typeof ssl === "object" && ssl !== null ? ssl : Boolean(ssl) && {};
  // `pg.native` does not pass a URL's sslmode on to libpq, whose default allows plain text.
  const mode = (Object(ssl) as { readonly sslmode?: string }).sslmode ?? process.env["PGSSLMODE"] ?? "";
  return /^(require|verify-)/.test(mode) && { ...Object(ssl), rejectUnauthorized: mode !== "require" };
}
