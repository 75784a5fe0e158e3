/** Sets up a client subcommand: connects according to its options, and prints in the requested output format. */

import type { Command } from "commander";
import type { Quorate } from "../api/quorate.ts";
import type { CallOptions } from "../client/connection/store.ts";
import { hasCode } from "../client/context/operation-context.ts";
import { type Classes, registryOf } from "../shared/arguments/classes.ts";
import { escapeControls } from "../shared/arguments/control-characters.ts";
import { stayAlive } from "../shared/node/hold-process.ts";
import { ClusterClient, type CommandClient } from "./client/client.ts";
import {
  addClientOptions,
  type Connection,
  connectionOf,
  formatOf,
  isSwitchEnabled,
  type OutputFormat,
  storeOptions,
} from "./client-settings.ts";
import { oneLine, usageError } from "./failure.ts";
import { type Json, stringify } from "./format/json.ts";
import type { Terminal } from "./terminal.ts";

export { addClientOptions };

/** Renders a result in each output format. `plain` returns a byte string. */
export interface Output {
  readonly plain: () => string;
  readonly table: () => string;
  readonly json: () => Json;
}

/** The output settings that are available to every subcommand that prints results. */
export interface CommandContext {
  readonly format: OutputFormat;
  readonly hex: boolean;
  readonly terminal: Terminal;
  /** Prints a result in the requested format. */
  readonly print: (output: Output) => void;
}

/** The context of a subcommand that makes gRPC calls directly. */
export interface ClientContext extends CommandContext {
  readonly client: CommandClient;
  /** True if the user specified the endpoints, false if they are the default. */
  readonly endpointsGiven: boolean;
}

/** The context of a subcommand that uses the client library. */
export interface LibraryContext<Q = Quorate> extends CommandContext {
  readonly q: Q;
  /** Applies `--command-timeout` to a request, if the client does not do that itself. */
  readonly call?: CallOptions;
}

/** A function like `withQuorate` that passes a client of type `Q` to `run`. */
export type Connector<Q> = <T>(
  terminal: Terminal,
  command: Command,
  options: { readonly ttlMs?: number; readonly signal?: AbortSignal },
  run: (context: LibraryContext<Q>) => Promise<T>,
) => Promise<T>;

/**
 * Creates a client from the subcommand's options, calls `run`, and closes the connections even if it throws.
 */
export async function withClient(
  terminal: Terminal,
  command: Command,
  run: (context: ClientContext) => Promise<void>,
): Promise<void> {
  const context = createCommandContext(terminal, command);
  const connection = connectionOf(command, terminal);
  const runWith = (client: CommandClient): Promise<void> =>
    run({ ...context, client, endpointsGiven: connection.endpointsGiven });
  if (connection.postgres === undefined) return await withClusterClient(connection, runWith);
  await closing(new (await import("./postgres/client.ts")).PostgresClient(connection.postgres), runWith);
}

/** Calls `run` with a client of the endpoints or the data directory. */
export async function withClusterClient<T>(
  connection: Connection,
  run: (client: CommandClient) => Promise<T>,
): Promise<T> {
  if (connection.dataDir === undefined) return await closing(new ClusterClient(connection), run);
  const { attach, hostEndpoint } = await import("./client/data-dir.ts");
  await using store = await attach(connection.dataDir, connection);
  const endpoints = [hostEndpoint(store, connection.commandTimeoutMs)];
  return await stayAlive(closing(new ClusterClient({ ...connection, endpoints }), run));
}

async function closing<T>(client: CommandClient, run: (client: CommandClient) => Promise<T>): Promise<T> {
  try {
    return await run(client);
  } finally {
    client.close();
  }
}

/** Connects to the endpoints, or attaches to the data directory. */
export async function openQuorate(
  connection: Connection,
  { ttlMs, signal }: { readonly ttlMs?: number; readonly signal?: AbortSignal } = {},
): Promise<Quorate> {
  const client = ttlMs === undefined ? {} : { sessionTtlMs: ttlMs };
  // Imported on first use: commands that make single calls start faster without the library.
  if (connection.postgres !== undefined) {
    const { connectPostgres } = await import("./postgres/connect.ts");
    return await connectPostgres(connection.postgres, { ...client, ...(signal && { signal }) });
  }
  if (connection.dataDir === undefined) {
    const { connect } = await import("../api/connect.ts");
    return await connect(
      connection.endpoints.map(({ text }) => text),
      { ...storeOptions(connection), ...client, ...(signal === undefined ? {} : { signal }) },
    );
  }
  const { attach } = await import("./client/data-dir.ts");
  const { storeFilesIn } = await import("../api/local-files.ts");
  const library = await import("../api/quorate.ts");
  const store = await attach(connection.dataDir, connection, signal);
  storeFilesIn(store.dataDir, store);
  return new library.Quorate(store, client);
}

/**
 * Like `withClient`, but passes a `Quorate` library client to `run`.
 * @param options `ttlMs` is the session TTL; `signal` aborts the connection attempt; `classes` is set by a command that
 * runs handlers, and any other shows the JSON of instances
 */
export async function withQuorate<T>(
  terminal: Terminal,
  command: Command,
  options: { readonly ttlMs?: number; readonly signal?: AbortSignal; readonly classes?: Classes },
  run: (context: LibraryContext) => Promise<T>,
): Promise<T> {
  const context = createCommandContext(terminal, command);
  const q = await openQuorate(connectionOf(command, terminal), options);
  registryOf(q.store).add(options.classes).isLenient = options.classes === undefined;
  try {
    return await run({ ...context, q });
  } catch (error) {
    throw asUsageError(error);
  } finally {
    await q.close();
  }
}

/** Converts the library's `INVALID_ARGUMENT` into a usage error, because the argument came from the command line. */
export function asUsageError(error: unknown): unknown {
  return hasCode(error, "INVALID_ARGUMENT") ? usageError(oneLine(error)) : error;
}

/** Creates the output context without connecting, for subcommands that may not need a connection. */
export function createCommandContext(terminal: Terminal, command: Command): CommandContext {
  const format = formatOf(command, terminal);
  return {
    format,
    hex: isSwitchEnabled(command, terminal, "hex"),
    terminal,
    print: (output) => {
      switch (format) {
        case "plain":
          terminal.out(Buffer.from(output.plain(), "latin1"));
          break;
        case "table":
          terminal.out(output.table());
          break;
        case "json":
          terminal.out(`${escapeControls(stringify(output.json()))}\n`);
          break;
      }
    },
  };
}
