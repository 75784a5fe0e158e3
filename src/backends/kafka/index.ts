/** `quorate/kafka`: topics and consumer groups on Apache Kafka. */

import { GRPC } from "../../client/connection/grpc/options.ts";
import { encryptionOf } from "../../client/connection/grpc/tls.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { StatusProvider } from "../../client/coordination/interfaces.ts";
import {
  BACKEND,
  connectWithTimeout,
  DEFAULT_CONNECT_TIMEOUT_MS,
  DEFAULT_TTL_MS,
} from "../../client/drivers/connect.ts";
import { type ParsedUrl, parseUrl } from "../../client/drivers/url.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { Client } from "./client.ts";
import { Cluster } from "./cluster.ts";
import { clientClosed } from "./errors.ts";
import type { LinkOptions } from "./link.ts";
import { loadKafka } from "./peer.ts";
import { compressionCodec } from "./records.ts";
import { credentialsOf, SASL } from "./sasl.ts";
import type { KafkaConnection, KafkaOptions } from "./types.ts";

export * from "../../brokers/public.ts";
export type { TlsOptions } from "../../client/connection/grpc/options.ts";
export type { TopicLoss } from "../../work/topics/loss-reporter.ts";
export type * from "./types.ts";

const OPTIONS: Spec<KafkaOptions> = {
  ...BACKEND,
  create: is.boolean,
  tls: GRPC.tls,
  ...SASL,
  compression: compressionCodec,
};

/**
 * Connects to Kafka. Needs the package `@platformatic/kafka`.
 *
 * @param url `kafka://[user:password@]host[:port][,host[:port]…][?mechanism=SCRAM-SHA-512]`, or `kafkas://` for TLS
 * @throws QuorateError `INVALID_ARGUMENT`, `UNAVAILABLE`, `AUTH_FAILED`, `FAILED_PRECONDITION`
 */
export async function connect(url: string | URL, given?: KafkaOptions): Promise<KafkaConnection & StatusProvider> {
  const options = checkOptions("connect", given, OPTIONS);
  const parsed = parseUrl(url, {
    schemes: { kafka: 9092, kafkas: 9093 },
    example: "kafka://h1:9092,h2:9092",
    parameters: ["mechanism"],
    credentials: true,
    manyHosts: true,
  });
  const settings: LinkOptions = {
    connectTimeout: Math.min(options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS, MAX_TIMER_MS),
    credentials: credentialsOf({ ...saslOf(parsed), ...options }),
    ...((parsed.scheme === "kafkas" || options.tls !== undefined) && { encryption: encryptionOf(options.tls ?? {}) }),
  };
  const cluster = new Cluster(await loadKafka(), parsed.hosts, settings, options.compression);
  return await connectWithTimeout(`Kafka at ${parsed.redacted}`, options, async (ctx) => {
    try {
      await ctx.race(cluster.probe());
      logOf(cluster.progress.clock).attach(options.logger);
      return new Client(cluster, options.sessionTtlMs ?? DEFAULT_TTL_MS, options.create ?? true);
    } catch (error) {
      cluster.close(clientClosed());
      // connectWithTimeout adds the target and the remedy to a plain error.
      throw hasCode(error, "UNAVAILABLE") ? new Error(messageOf(error), { cause: error }) : error;
    }
  });
}

/** Returns the URL's SASL settings. */
function saslOf({ username, password, parameters }: ParsedUrl): KafkaOptions {
  const written: object = { mechanism: parameters["mechanism"]?.toUpperCase() };
  return { ...checkOptions<KafkaOptions>("connect", written, OPTIONS), username, password };
}
