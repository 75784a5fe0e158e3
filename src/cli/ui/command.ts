/** `quorate ui`: serves the dashboard for an existing cluster. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import type { Command } from "commander";
import { parseHost } from "../../dashboard/server/origin.ts";
import { openQuorate } from "../client-options.ts";
import { addClientOptions, connectionOf, storeOptions } from "../client-settings.ts";
import { setHelp } from "../commands/help.ts";
import { usageError } from "../failure.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import { type Terminal, warn } from "../terminal.ts";
import { readEncryptionKeys } from "./encryption-keys.ts";
import { DASHBOARD_PORT, listen } from "./listen.ts";

interface UiSettings {
  readonly host: string;
  readonly port?: number;
  readonly readOnly?: boolean;
  readonly allowedHosts?: string;
  readonly encryptionKeysFile?: string;
}

export function addUi(program: Command, terminal: Terminal): void {
  const command = program
    .command("ui")
    .option("--host <address>", "address to listen on", "127.0.0.1")
    .option(
      "--port <port>",
      `port to listen on; 0 picks a free one (default: ${DASHBOARD_PORT}, or a free one if that is in use)`,
      wholeNumber(0, 65_535),
    )
    .option("--read-only", "refuse every change")
    .option(
      "--encryption-keys-file <file>",
      "JSON array of { id, secret }, to show and write encrypted values (default: the JSON in QUORATE_ENCRYPTION_KEYS)",
    )
    .option("--allowed-hosts <list>", "comma-separated DNS names of the dashboard, besides localhost");
  setHelp(
    addClientOptions(command),
    "Serve the web dashboard for a Quorate or etcd cluster, or for PostgreSQL, until Ctrl-C. If the cluster has authentication enabled, visitors log in, unless --user sets one user for all of them. Visitors who do not log in need the token in the printed URL, which is random unless QUORATE_UI_TOKEN sets it.",
    ["quorate ui", "quorate ui --endpoints 10.0.0.1:2379 --port 8080 --read-only"],
  );
  command.action(async ({ host, port, readOnly = false, allowedHosts, encryptionKeysFile }: UiSettings) => {
    // With an empty host, Node would listen on all interfaces.
    if (host.trim() === "") throw usageError("--host is empty: specify an address, or omit the flag");
    const encryptionKeys = readEncryptionKeys(encryptionKeysFile, terminal);
    const token = tokenOf(terminal);
    const connection = connectionOf(command, terminal);
    const endpoints = connection.endpoints.map(({ text }) => text);
    await using client = endpoints.length > 0 ? undefined : await openQuorate(connection);
    terminal.becomeService?.();
    using interrupt = new Interrupt();
    const interrupted = once(interrupt.signal, "abort");
    const server = await listen(
      host,
      port === undefined ? [DASHBOARD_PORT, 0] : [port],
      {
        ...(client === undefined ? { endpoints, connection: storeOptions(connection) } : { client }),
        readOnly,
        encryptionKeys,
        allowedHosts: [...hostList(allowedHosts), ...(parseHost(host) === null ? [] : [host])],
      },
      token,
    );
    if (!server.isLoopback) {
      warn(terminal, `--host ${host} exposes the dashboard over plain HTTP: restrict access, and use an HTTPS proxy`);
    }
    terminal.out(`Dashboard: ${server.url}\n`);
    await interrupted;
    await server.close();
  });
}

function tokenOf({ env }: Terminal): string {
  const token = env["QUORATE_UI_TOKEN"] || randomBytes(24).toString("base64url");
  if (/^[\w.~+/=-]{16,256}$/.test(token)) return token;
  throw usageError(
    "QUORATE_UI_TOKEN must have 16 to 256 letters, digits or any of ._~+/=-: create one with openssl rand -hex 24",
  );
}

function hostList(list: string | undefined): string[] {
  const hosts = list?.split(",").map((host) => host.trim()) ?? [];
  const bad = hosts.find((host) => parseHost(host) === null);
  if (bad === undefined) return hosts;
  throw usageError(
    `--allowed-hosts ${JSON.stringify(bad)} is not a host: use name or name:port, such as ops.example.com`,
  );
}
