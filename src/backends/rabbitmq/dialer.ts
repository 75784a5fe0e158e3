/** Opens AMQP connections to the hosts of a URL. */
import { isPromise } from "node:util/types";
import type * as Amqp from "amqplib";
import { grpcSettings } from "../../client/connection/grpc/options.ts";
import { encryptionOf, expectServer } from "../../client/connection/grpc/tls.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { type EndSignal, hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { DEFAULT_CONNECT_TIMEOUT_MS } from "../../client/drivers/connect.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { type ParsedUrl, parseUrl, type UrlHost, type UrlSyntax } from "../../client/drivers/url.ts";
import type { Clock } from "../../environment.ts";
import { badValue, invalidArgument } from "../../shared/arguments/check.ts";
import { clientClock, nodeClock } from "../../shared/node/clock.ts";
import { sharedLookup } from "../../shared/node/host-addresses.ts";
import { loadPeer } from "../../shared/node/peer-dependency.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { Connection } from "./connection.ts";
import { failedPrecondition, handshakeError } from "./errors.ts";
import { type Credentials, Login } from "./login.ts";
import type { RabbitMqOptions } from "./options.ts";

const SYNTAX: UrlSyntax = {
  schemes: { amqp: 5672, amqps: 5671 },
  example: "amqp://127.0.0.1:5672/vhost",
  parameters: ["heartbeat"],
  credentials: true,
  path: true,
  manyHosts: true,
};
/** The maximum frame size. RabbitMQ 4.1 refuses the default that amqplib used before 0.10.6. */
const FRAME_BYTES = 131_072;
const REFUSALS = ["AUTH_FAILED", "PERMISSION_DENIED"] as const;

export class Dialer {
  /** The broker's address, for error messages. */
  readonly target: string;
  readonly username: string | null;
  readonly clock: Clock = clientClock();
  readonly #hosts: UrlHost[];
  readonly #vhost: string;
  readonly #login: Login;
  readonly #parameters: Amqp.Options.Connect;
  readonly #tls: () => object;
  readonly #hostTimeoutMs: number;

  constructor(text: unknown, options: RabbitMqOptions) {
    const url = parseUrl(text, SYNTAX);
    this.target = `RabbitMQ at ${url.redacted}`;
    this.#hosts = [...url.hosts];
    this.#vhost = url.path.slice(1) || "/";
    this.#tls = tlsSettings(url, options);
    this.#hostTimeoutMs = (options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS) / url.hosts.length;
    this.#login = new Login(url, options, this.clock);
    this.username = this.#login.fixedUsername;
    this.#parameters = {
      protocol: url.scheme,
      vhost: encodeURIComponent(this.#vhost),
      heartbeat: heartbeatSeconds(url, options),
      frameMax: FRAME_BYTES,
    };
  }

  get hasSeveralHosts(): boolean {
    return new Set(this.#hosts.map(({ address }) => address)).size > 1;
  }

  /** Makes a host the last that is tried. */
  demote(address: string): void {
    this.#hosts.sort((a, b) => Number(a.address === address) - Number(b.address === address));
  }

  /**
   * Connects to the first host that accepts. Tries each host at most once, starting with the last that worked. A refusal
   * counts only if no host accepts, because a node may be at its connection limit or have outdated users.
   */
  async dial(until: EndSignal, except?: string): Promise<Connection> {
    const amqp = await loadPeer<typeof Amqp>("amqplib");
    using ctx = new OperationContext(nodeClock, {}, until);
    const credentials = await ctx.race(this.#login.current());
    const failures: unknown[] = [];
    for (const host of this.#hosts.filter(({ address }) => address !== except)) {
      try {
        const connection = await this.#open(amqp, host, credentials, until);
        outsideTrace(() => this.#login.keepCurrent(connection, credentials));
        return connection;
      } catch (error) {
        if (!hasCode(error, "UNAVAILABLE", "TIMEOUT", ...REFUSALS)) throw error;
        failures.push(error);
        this.demote(host.address);
      }
    }
    const refusal = failures.find((error) => hasCode(error, ...REFUSALS));
    throw refusal ?? unavailable(failures.map(messageOf).join("; "), failures[0]);
  }

  async #open(
    amqp: typeof Amqp,
    { host, port, address }: UrlHost,
    credentials: Credentials,
    until: EndSignal,
  ): Promise<Connection> {
    using ctx = new OperationContext(nodeClock, { timeoutMs: this.#hostTimeoutMs }, until);
    const socket = new AbortController();
    try {
      ctx.throwIfDone();
      const settings = { ...this.#tls(), noDelay: true, lookup: sharedLookup, signal: socket.signal };
      const opening = outsideTrace(() =>
        amqp.connect({ ...this.#parameters, ...credentials, hostname: host, port }, settings),
      );
      opening.catch(() => undefined);
      // amqplib does not export its version. It has used native promises since 0.10.
      if (!isPromise(opening)) throw failedPrecondition("amqplib is older than 0.10: run npm install amqplib@latest");
      return await ctx.race(opening.then((model) => new Connection(model, socket, address, this.clock)));
    } catch (error) {
      socket.abort();
      const silence = `no response within ${Math.round(this.#hostTimeoutMs)} ms (see connectTimeoutMs)`;
      throw handshakeError(address, this.#vhost, hasCode(error, "TIMEOUT") ? new Error(silence) : error);
    }
  }
}

function heartbeatSeconds({ parameters }: ParsedUrl, { heartbeatMs }: RabbitMqOptions): number {
  const { heartbeat = "10" } = parameters;
  if (!/^[1-9]\d*$/.test(heartbeat) || Number(heartbeat) > 65_535) {
    throw badValue(heartbeat, "connect", "the URL's heartbeat", "give a number of seconds from 1 to 65535");
  }
  return heartbeatMs === undefined ? Number(heartbeat) : Math.ceil(heartbeatMs / 1_000);
}

function tlsSettings(url: ParsedUrl, { tls }: RabbitMqOptions): () => object {
  if (url.scheme === "amqp") {
    if (tls === undefined) return () => ({});
    throw invalidArgument(`connect: the URL ${url.redacted} is not encrypted, but tls is set; use amqps://`);
  }
  const encryption = encryptionOf(grpcSettings({ tls: tls ?? {} }).tls ?? {});
  const { serverName, insecureSkipVerify } = encryption;
  return () => ({
    secureContext: encryption.context,
    ...expectServer(serverName),
    rejectUnauthorized: !insecureSkipVerify,
  });
}
