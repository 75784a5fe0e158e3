/**
 * The options that all client subcommands share. An option may appear before or after the subcommand. If it is absent,
 * its `QUORATE_*` environment variable applies, and then its default.
 */
import { type Command, Option } from "commander";
import { backendOfUrl } from "../client/connection/backend-schemes.ts";
import type { ConnectStoreOptions } from "../client/connection/connect-store.ts";
import type { TlsOptions } from "../client/connection/grpc/options.ts";
import type { UserCredentials } from "../client/connection/remote/options.ts";
import type { QuorateError } from "../errors.ts";
import { formatDuration, parseDuration } from "../shared/arguments/duration.ts";
import { BACKENDS, type BackendEntry, FEATURES } from "./backends/table.ts";
import { type Endpoint, parseEndpoints } from "./client/endpoints.ts";
import { usageError } from "./failure.ts";
import { BOM, markedVariableProblem } from "./marked-variable.ts";
import { type PostgresTarget, postgresTarget, rejectClusterCommand } from "./postgres/target.ts";
import { type Terminal, warn } from "./terminal.ts";
import { readTlsFile, renewingTls } from "./tls-files.ts";

export const OUTPUT_FORMATS = ["plain", "json", "table"] as const;
export type OutputFormat = (typeof OUTPUT_FORMATS)[number];

interface ClientOption {
  readonly key: string;
  readonly flags: string;
  readonly description: string;
  readonly variable: string;
  /** The default value. Undefined if the option has no default. */
  readonly fallback?: string;
}

const clientOptions = [
  {
    key: "endpoints",
    flags: "--endpoints <list>",
    description: "comma-separated host:port list (use https:// for TLS), or a postgres:// URL",
    variable: "QUORATE_ENDPOINTS",
    fallback: "127.0.0.1:2379",
  },
  {
    key: "schema",
    flags: "--schema <name>",
    description: "PostgreSQL schema of Quorate's tables, if not quorate or the URL's ?schema=",
    variable: "QUORATE_SCHEMA",
  },
  {
    key: "writeOut",
    flags: "-w, --write-out <format>",
    description: "output format: plain, table or json; json uses etcdctl's fields and base64",
    variable: "QUORATE_WRITE_OUT",
    fallback: "plain",
  },
  {
    key: "dialTimeout",
    flags: "--dial-timeout <duration>",
    description: "connection timeout for each endpoint",
    variable: "QUORATE_DIAL_TIMEOUT",
    fallback: "2s",
  },
  {
    key: "commandTimeout",
    flags: "--command-timeout <duration>",
    description: "timeout for each request",
    variable: "QUORATE_COMMAND_TIMEOUT",
    fallback: "5s",
  },
  {
    key: "cacert",
    flags: "--cacert <file>",
    description: "CA bundle for verifying server certificates, in PEM format",
    variable: "QUORATE_CACERT",
  },
  {
    key: "cert",
    flags: "--cert <file>",
    description: "client certificate for mTLS, in PEM format",
    variable: "QUORATE_CERT",
  },
  { key: "key", flags: "--key <file>", description: "private key for --cert, in PEM format", variable: "QUORATE_KEY" },
  {
    key: "user",
    flags: "--user <name[:password]>",
    description: "username for authentication",
    variable: "QUORATE_USER",
  },
  {
    key: "password",
    flags: "--password <password>",
    description: "password for --user; prefer the variable, because other local users can see arguments",
    variable: "QUORATE_PASSWORD",
  },
] as const satisfies readonly (ClientOption & { readonly key: ClientOptionKey })[];

const clientSwitches = [
  {
    key: "insecureSkipTlsVerify",
    flags: "--insecure-skip-tls-verify",
    description: "skip server certificate verification, which allows man-in-the-middle attacks",
    variable: "QUORATE_INSECURE_SKIP_TLS_VERIFY",
  },
  { key: "hex", flags: "--hex", description: "print keys and values as \\xNN escapes", variable: "QUORATE_HEX" },
] as const satisfies readonly (ClientOption & { readonly key: ClientSwitchKey })[];

type ClientOptionKey =
  | "endpoints"
  | "schema"
  | "writeOut"
  | "dialTimeout"
  | "commandTimeout"
  | "cacert"
  | "cert"
  | "key"
  | "user"
  | "password";
type ClientSwitchKey = "insecureSkipTlsVerify" | "hex";

/** The environment variables that client subcommands read, or set for their child processes. `serve` ignores them. */
export const clientVariables: readonly string[] = [...clientOptions, ...clientSwitches]
  .map(({ variable }): string => variable)
  .concat(
    "QUORATE_FENCE",
    "QUORATE_LOCK_NAME",
    "QUORATE_LOCK_KEY",
    "QUORATE_LEASE",
    "QUORATE_ENCRYPTION_KEYS",
    "QUORATE_UI_TOKEN",
  );

/**
 * Adds the client options to a subcommand. With `hidden`, adds them to the root command without listing them in the
 * help, so that they are also accepted before the subcommand.
 */
export function addClientOptions(command: Command, hidden = false): Command {
  const add = ({ flags, description, variable, fallback }: ClientOption, isSwitch: boolean): void => {
    const defaultText = fallback === undefined ? "" : `default: ${fallback}, `;
    const option = new Option(flags, `${description} (${defaultText}env: ${variable}${isSwitch ? "=true" : ""})`);
    command.addOption(hidden ? option.hideHelp() : option.helpGroup("Client options:"));
  };
  for (const option of clientOptions) add(option, false);
  for (const option of clientSwitches) add(option, true);
  // `--data-dir` has no environment variable, because QUORATE_DATA_DIR configures `serve`, and is often also set in the
  // environment in which client commands run.
  const dataDir = new Option(
    "--data-dir <path>",
    "attach to a directory opened with shared: true, instead of --endpoints",
  );
  if (!hasOption(command, "--data-dir"))
    command.addOption(hidden ? dataDir.hideHelp() : dataDir.helpGroup("Client options:"));
  if (hidden) command.hook("preAction", rejectUnusedDataDir);
  return command;
}

/** Returns the client options on the command line, before or after the subcommand. A switch has the value true. */
export function givenClientFlags(command: Command): (readonly [flag: string, value: string | true])[] {
  return [...clientOptions, ...clientSwitches, { key: "dataDir", flags: "--data-dir" }].flatMap(({ key, flags }) => {
    const value: string | true | undefined = command.getOptionValue(key) ?? command.optsWithGlobals()[key];
    return value === undefined ? [] : [[`--${new Option(flags).name()}`, value] as const];
  });
}

function hasOption(command: Command, flag: string): boolean {
  return command.options.some(({ long }) => long === flag);
}

/**
 * Rejects a `--data-dir` that precedes a non-client subcommand. Otherwise `quorate --data-dir PATH serve` would start a
 * member in the default directory.
 */
function rejectUnusedDataDir(program: Command, action: Command): void {
  if (program.getOptionValue("dataDir") === undefined || hasOption(action, "--endpoints")) return;
  const remedy = hasOption(action, "--data-dir") ? "put it after the command" : "remove it";
  throw usageError(`--data-dir has no effect before "${fullName(action)}": ${remedy}`);
}

/** The value of `--data-dir`, before or after the subcommand. */
export function dataDirOf(command: Command): string | null {
  const value: unknown = command.getOptionValue("dataDir");
  if (typeof value !== "string") return command.parent === null ? null : dataDirOf(command.parent);
  if (value.trim() === "") throw usageError("--data-dir is empty: specify a directory, or omit the flag");
  return value;
}

export interface NamedBackend extends BackendEntry {
  readonly url: string;
  /** Where the URL came from: `--endpoints` or `QUORATE_ENDPOINTS`. */
  readonly source: string;
}

/**
 * Returns the backend that `--endpoints` names, or null if the whole library runs there: on Quorate, etcd and
 * PostgreSQL, and with `--data-dir`. A backend URL is never split at its commas.
 * @throws QuorateError USAGE for a Kafka URL
 */
export function backendOf(command: Command, terminal: Terminal): NamedBackend | null {
  const { text, source } = valueOf(command, terminal, "endpoints");
  const url = text.trim();
  const name = dataDirOf(command) === null ? backendOfUrl(url) : undefined;
  if (name === "postgres") return null;
  if (valueOf(command, terminal, "schema").source === "--schema")
    throw usageError("--schema applies only to PostgreSQL: set --endpoints to a postgres:// URL, or remove it");
  if (name === "kafka") {
    throw usageError(`${source} is a Kafka URL, which no command supports: use kcat, or import "quorate/kafka"`);
  }
  return name === undefined ? null : { ...BACKENDS[name], url, source };
}

/**
 * Returns the PostgreSQL server that `--endpoints` names, if it names one.
 * @throws QuorateError USAGE naming the invalid setting, or if the subcommand needs a cluster
 */
export function postgresOf(command: Command, terminal: Terminal): PostgresTarget | null {
  const endpoints = valueOf(command, terminal, "endpoints");
  if (dataDirOf(command) !== null || backendOfUrl(endpoints.text) !== "postgres") return null;
  rejectClusterCommand(fullName(command));
  const given = (key: ClientOptionKey): SourcedText | null => givenValue(command, terminal, key);
  const commandTimeout = valueOf(command, terminal, "commandTimeout");
  return postgresTarget({
    endpoints,
    schema: given("schema"),
    user: given("user"),
    password: given("password"),
    tls: tlsOf(command, terminal),
    connectTimeoutMs: timeoutOf(given("dialTimeout") ?? commandTimeout),
    timeoutMs: timeoutOf(commandTimeout),
  });
}

export function unsupportedOn({ title, features, source }: NamedBackend, subcommand: string): QuorateError {
  const supported = features.map((feature) => FEATURES[feature]).join(", ");
  return usageError(
    `"${subcommand}" is not supported on ${title} (supported: ${supported}): set ${source} to a Quorate or etcd cluster`,
  );
}

function fullName(command: Command): string {
  return command.parent?.parent ? `${fullName(command.parent)} ${command.name()}` : command.name();
}

/** The connection settings from the command line and the environment. */
export interface Connection {
  /** The shared data directory to attach to. If it is set, `endpoints` is empty. */
  readonly dataDir?: string;
  /** If it is set, `endpoints` is empty, and it holds the TLS settings and the credentials. */
  readonly postgres?: PostgresTarget;
  readonly endpoints: readonly Endpoint[];
  /** True if the user specified the endpoints, false if they are the default. */
  readonly endpointsGiven: boolean;
  readonly dialTimeoutMs: number;
  readonly commandTimeoutMs: number;
  /** Null if no TLS option is set. In that case only `https://` endpoints are encrypted. */
  readonly tls: TlsOptions | null;
  readonly user: UserCredentials | null;
}

/**
 * Reads the connection settings.
 * @throws QuorateError USAGE naming the invalid setting
 */
export function connectionOf(command: Command, terminal: Terminal): Connection {
  const dataDir = dataDirOf(command);
  if (dataDir !== null) {
    for (const key of ["endpoints", "schema", "cacert", "cert", "key"] as const) {
      const { source } = valueOf(command, terminal, key);
      if (source.startsWith("--")) throw usageError(`--data-dir and ${source} are mutually exclusive: use only one`);
    }
    return { dataDir, endpoints: [], endpointsGiven: true, tls: null, ...callSettingsOf(command, terminal) };
  }
  const postgres = postgresOf(command, terminal);
  if (postgres !== null) {
    const { connectTimeoutMs: dialTimeoutMs, timeoutMs: commandTimeoutMs } = postgres.options;
    return { postgres, endpoints: [], endpointsGiven: true, tls: null, user: null, dialTimeoutMs, commandTimeoutMs };
  }
  const backend = backendOf(command, terminal);
  if (backend !== null) throw unsupportedOn(backend, fullName(command));
  const endpoints = valueOf(command, terminal, "endpoints");
  const tls = tlsOf(command, terminal);
  const parsed = parseEndpoints(endpoints.text, endpoints.source);
  const plain = parsed.find(({ scheme }) => scheme === "http");
  if (tls !== null && plain !== undefined) {
    throw usageError(
      `${endpoints.source} ${JSON.stringify(plain.text)} is not encrypted, but TLS options are set: use https://, or remove --cacert, --cert and --insecure-skip-tls-verify`,
    );
  }
  return {
    endpoints: parsed,
    endpointsGiven: endpoints.source !== "default",
    tls,
    ...callSettingsOf(command, terminal),
  };
}

function callSettingsOf(
  command: Command,
  terminal: Terminal,
): Pick<Connection, "dialTimeoutMs" | "commandTimeoutMs" | "user"> {
  return {
    dialTimeoutMs: timeoutOf(valueOf(command, terminal, "dialTimeout")),
    commandTimeoutMs: timeoutOf(valueOf(command, terminal, "commandTimeout")),
    user: userOf(command, terminal),
  };
}

/** Converts the connection settings into the client library's connect options. */
export function storeOptions({ dialTimeoutMs, commandTimeoutMs, tls, user }: Connection): ConnectStoreOptions {
  return {
    dialTimeoutMs,
    timeoutMs: commandTimeoutMs,
    connectTimeoutMs: commandTimeoutMs,
    ...(tls === null ? {} : { tls }),
    ...(user === null ? {} : { user }),
  };
}

export function formatOf(command: Command, terminal: Terminal): OutputFormat {
  const { text, source } = valueOf(command, terminal, "writeOut");
  // etcdctl calls the plain format "simple".
  if (text === "simple") return "plain";
  if (text === "plain" || text === "json" || text === "table") return text;
  throw usageError(`${source} ${JSON.stringify(text)} is not an output format: use table, json or plain`);
}

export function isSwitchEnabled(command: Command, terminal: Terminal, key: ClientSwitchKey): boolean {
  for (let current: Command | null = command; current !== null; current = current.parent) {
    if (current.getOptionValue(key) === true) return true;
  }
  const variable = clientSwitches.find((option) => option.key === key)?.variable ?? "";
  const value = terminal.env[variable] ?? "";
  if (!["", "true", "false", "0"].includes(value))
    warn(terminal, `${variable}=${JSON.stringify(value)} is ignored; use true or false`);
  return value === "true";
}

interface SourcedText {
  readonly text: string;
  /**
   * Where the value came from, for error messages: a flag (`--endpoints`), a variable (`QUORATE_ENDPOINTS`) or
   * "default".
   */
  readonly source: string;
}

export function valueOf(command: Command, terminal: Terminal, key: ClientOptionKey): SourcedText {
  const given = givenValue(command, terminal, key);
  const option: ClientOption | undefined = clientOptions.find((candidate) => candidate.key === key);
  return given ?? { text: option?.fallback ?? "", source: "default" };
}

/**
 * Returns an option's value from the command line or the environment, or null if neither sets it. An empty variable
 * counts as unset.
 */
export function givenValue(command: Command, terminal: Terminal, key: ClientOptionKey): SourcedText | null {
  const option = clientOptions.find((candidate) => candidate.key === key);
  if (option === undefined) throw new Error(`no client option ${key}`);
  for (let current: Command | null = command; current !== null; current = current.parent) {
    const value: unknown = current.getOptionValue(key);
    if (typeof value === "string")
      return { text: value, source: option.flags.split(" ").find((part) => part.startsWith("--")) ?? key };
  }
  if (terminal.env[BOM + option.variable]) throw usageError(markedVariableProblem(option.variable));
  const fromEnvironment = terminal.env[option.variable];
  return fromEnvironment === undefined || fromEnvironment === ""
    ? null
    : { text: fromEnvironment, source: option.variable };
}

/** A command may ask for its settings repeatedly, but a pipe can be read only once. */
const tlsByCommand = new WeakMap<Command, TlsOptions>();

export function tlsOf(command: Command, terminal: Terminal): TlsOptions | null {
  const known = tlsByCommand.get(command);
  if (known !== undefined) return known;
  const [ca, cert, key] = (["cacert", "cert", "key"] as const).map((name) => givenValue(command, terminal, name));
  const insecureSkipVerify = isSwitchEnabled(command, terminal, "insecureSkipTlsVerify");
  if ((cert === null) !== (key === null)) {
    const [given, missing] = cert === null ? ["--key", "--cert"] : ["--cert", "--key"];
    throw usageError(`${given} requires ${missing}: set both or neither`);
  }
  if (insecureSkipVerify && ca) {
    throw usageError(`${ca.source} and --insecure-skip-tls-verify are mutually exclusive: use only one`);
  }
  if (!(ca || cert || insecureSkipVerify)) return null;
  const files = [ca, cert, key].map((file) => (file ? readTlsFile(file.source, file.text) : undefined));
  const tls = { ...renewingTls(files), ...(insecureSkipVerify ? { insecureSkipVerify } : {}) };
  tlsByCommand.set(command, tls);
  return tls;
}

export function userOf(command: Command, terminal: Terminal): UserCredentials | null {
  const user = givenValue(command, terminal, "user");
  const password = givenValue(command, terminal, "password");
  if (user === null) {
    if (password !== null) throw usageError(`${password.source} requires --user: set both or neither`);
    return null;
  }
  const colon = user.text.indexOf(":");
  const name = colon === -1 ? user.text : user.text.slice(0, colon);
  if (name === "") throw usageError(`${user.source} has no username: use name:password`);
  if (colon !== -1 && password?.source === "--password")
    warn(terminal, `--password has no effect, because ${user.source} includes a password`);
  // An inline password takes precedence, because QUORATE_PASSWORD may belong to a different user.
  if (colon !== -1) return { name, password: user.text.slice(colon + 1) };
  if (password === null) {
    throw usageError(
      `${user.source} ${JSON.stringify(name)} has no password: use name:password, --password or QUORATE_PASSWORD`,
    );
  }
  return { name, password: password.text };
}

export function timeoutOf({ text, source }: SourcedText): number {
  const ms = parseDuration(text);
  if (ms === null || ms < 1 || ms > MAX_TIMEOUT_MS) {
    throw usageError(
      `${source} ${JSON.stringify(text)} is not a duration from 1ms to ${formatDuration(MAX_TIMEOUT_MS)}, such as 5s or 1m30s`,
    );
  }
  return ms;
}

const MAX_TIMEOUT_MS = 86_400_000;
