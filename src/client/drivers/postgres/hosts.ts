/** Finds the writable primary in a list of hosts. `pg` itself takes only one host. */
import { isIPv6 } from "node:net";
import { unescape as percentDecode } from "node:querystring";
import type { Duplex } from "node:stream";
import { nodeClock } from "../../../shared/node/clock.ts";
import { messageOf } from "../../context/error-message.ts";
import type { Config } from "./parameters.ts";
import type { DriverClient } from "./pg-client.ts";
import { effectiveStateOf, isRefusedByRule } from "./proxy-errors.ts";
import type { PostgresUrl } from "./url.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** How long a host may take before the next one is tried as well. */
const HEAD_START_MS = 1_000;
const PROBE_TIMEOUT_MS = 15_000;
const IS_WRITABLE = "SELECT WHERE current_setting('transaction_read_only') = 'off'";

/** Takes a list of hosts out of the settings. Returns an empty list if they name only one. A missing port is 0. */
export function takeHosts(url: PostgresUrl, config: Config): Address[] {
  const invalid = (): Error =>
    url.invalid("has an invalid list of hosts: write host:port,host:port, with ports from 1 to 65535");
  const option = (name: string): string | undefined => {
    const value = String(url) === "" ? config[name] : url.get(name);
    return typeof value === "string" ? value : undefined;
  };
  const named = option("host");
  const list = named ?? url.hosts;
  if (url.hosts.includes(",")) url.hosts = "localhost";
  // The name of a socket's directory may contain a comma.
  if (!list.includes(",") || list.startsWith("/")) return [];
  const [entries, ports] = [list.split(","), option("port")?.split(",") ?? []];
  if (ports.length > 1 && ports.length !== entries.length) throw invalid();
  url.remove("host", "port");
  config["port"] = typeof config["port"] === "number" ? config["port"] : undefined;
  return entries.map((entry, at) => {
    const [, ipv6, name, own] = /^(?:\[(.+)\]|([^:]+))(?::(\d+))?$/.exec(entry.trim()) ?? [];
    const host = ipv6 ?? name ?? (isIPv6(entry) ? entry : undefined);
    const port = ports[ports.length > 1 ? at : 0] || own;
    if (host === undefined || (port !== undefined && !isPort(Number(port)))) throw invalid();
    return { host: named === undefined ? percentDecode(host) : host, port: Number(port ?? 0) };
  });
}

export function isPort(port: number): boolean {
  return Number.isInteger(port) && port >= 1 && port <= 65_535;
}

export function nameOf({ host, port }: Address): string {
  return `${host}:${port}`;
}

export class PrimaryFinder {
  /** In the order of the next search. */
  #addresses: readonly Address[];
  readonly #create: (address: Address) => DriverClient;
  readonly #keepsAlive: boolean;

  /** @param keepsAlive whether a search prevents the process from exiting */
  constructor(addresses: readonly Address[], create: (address: Address) => DriverClient, keepsAlive: boolean) {
    this.#addresses = addresses;
    this.#create = create;
    this.#keepsAlive = keepsAlive;
  }

  /**
   * Asks the hosts in turn, each on a connection of its own, starting with the last known primary.
   * @param socket the socket that waits for the result. Destroying it ends the search.
   */
  async find(socket: Duplex): Promise<Address> {
    const addresses = this.#addresses;
    const { promise: outcome, resolve, reject } = Promise.withResolvers<Address>();
    const abandon = (): void => reject(new Error("the connection was closed during the search for the primary"));
    const probes: DriverClient[] = [];
    const failures = new Map<Address, unknown>();
    socket.once("close", abandon);
    try {
      for (const address of addresses) {
        const probe = this.#create(address);
        probes.push(probe);
        const next = Promise.withResolvers<void>();
        const timer = nodeClock.after(HEAD_START_MS, next.resolve);
        this.#check(probe).then(
          () => resolve(address),
          (error: unknown) => {
            failures.set(address, error);
            if (isWrongLogin(error)) reject(error);
            else if (failures.size === addresses.length) reject(combine(failures));
            else next.resolve();
          },
        );
        if (await Promise.race([outcome, next.promise]).finally(() => timer.cancel())) break;
      }
      const primary = await outcome;
      this.#addresses = [primary, ...addresses.filter((other) => other !== primary)];
      return primary;
    } catch (error) {
      // Callers with short timeouts would otherwise never get past a silent host.
      if (socket.destroyed && this.#addresses === addresses) {
        this.#addresses = [...addresses.slice(probes.length), ...addresses.slice(0, probes.length)];
      }
      throw error;
    } finally {
      socket.off("close", abandon);
      for (const probe of probes) probe.connection.stream.destroy();
    }
  }

  /** Rejects unless the server accepts writes. */
  async #check(probe: DriverClient): Promise<void> {
    const timer = nodeClock.after(PROBE_TIMEOUT_MS, () =>
      probe.connection.stream.destroy(new Error(`no response within ${PROBE_TIMEOUT_MS} ms`)),
    );
    try {
      const connecting = probe.on("error", () => undefined).connect();
      if (!this.#keepsAlive) probe.connection.stream.unref?.();
      await connecting;
      const { rows } = await probe.query(IS_WRITABLE);
      await probe.end();
      if (rows.length === 0) throw new Error("it is a standby, or is read-only");
    } finally {
      timer.cancel();
    }
  }
}

function codeOf(error: unknown): string {
  return (Object(error) as { readonly code?: string }).code ?? "";
}

/** Roles and databases are replicated, so the other hosts would refuse the login too. */
function isWrongLogin(error: unknown): boolean {
  return /^(28P01|3D000)$/.test(codeOf(error)) || /^SASL: .*password/.test(messageOf(error));
}

const partialFailures = new WeakSet<object>();

/** Whether `error` is that of one host in a list, while another host failed for another reason, such as an outage. */
export function isFromSomeHosts(error: unknown): boolean {
  return partialFailures.has(Object(error) as object);
}

/** Prefers an error that has a remedy of its own: a refused login, a connection limit or a bad certificate. */
function combine(failures: ReadonlyMap<Address, unknown>): unknown {
  const errors = [...failures.values()];
  const specific =
    // One host's rule must not hide that another has rejected the credentials, which are retried less often.
    errors.find((error) => effectiveStateOf(error).startsWith("28") && !isRefusedByRule(error)) ??
    errors.find((error) => /^28|^53300|CERT|^UNABLE_TO_/.test(effectiveStateOf(error) || codeOf(error)));
  const reasons = Array.from(failures, ([address, error]) => `${nameOf(address)}: ${messageOf(error)}`);
  const combined = specific ?? new Error(`no host is a writable primary (${reasons.join("; ")})`);
  if (new Set(errors.map(effectiveStateOf)).size > 1) partialFailures.add(combined);
  return combined;
}
