import { badValue, MISPLACED, type Rule, type Spec, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { timerDuration } from "../../../shared/arguments/times.ts";
import { GRPC, type TlsOptions } from "../../connection/grpc/options.ts";
import type { CallOptions } from "../../connection/store.ts";
import { BACKEND, type BackendOptions } from "../../drivers/connect.ts";
import { BROKER_QUEUE } from "../../drivers/messages/option-rules.ts";
import type { MessageQueueOptions } from "../../work/interfaces.ts";
import { messageHeaders } from "../../work/option-rules.ts";

/** Options of `connect` for RabbitMQ. */
export interface RabbitMqOptions extends Omit<BackendOptions, "sessionTtlMs"> {
  /** Certificates for an `amqps` URL. */
  readonly tls?: TlsOptions;
  /** The username for authentication. Defaults to the URL's username, or `guest` if the URL has none. */
  readonly username?: string;
  /** The password for authentication. Defaults to the URL's password, or `guest` if the URL has none. */
  readonly password?: string;
  /** Heartbeat timeout in ms, rounded up to seconds. Default: the URL's `heartbeat` (seconds), or 10 s. */
  readonly heartbeatMs?: number;
  /**
   * How long a call without `timeoutMs` waits for an unreachable or blocked broker, and how long any send waits once
   * confirmations stop, in ms. Default 30 s.
   */
  readonly requestTimeoutMs?: number;
  /** Maximum size of a message body. Set it to the broker's `max_message_size`. Default 16 MiB. */
  readonly maxMessageBytes?: number;
  /** Set it to the broker's `consumer_timeout`. A message is prefetched for at most a sixth of it. Default 30 min. */
  readonly consumerTimeoutMs?: number;
  /** The default of `create` for this client's queues. Default true. */
  readonly create?: boolean;
}

/** Options of `queue` on RabbitMQ. */
export interface RabbitMqQueueOptions extends MessageQueueOptions {
  /** If false, nothing is declared on the broker, and a missing queue is a `NOT_FOUND` error. Default: the client's. */
  readonly create?: boolean;
}

/** Options of `exchange`. */
export interface RabbitMqExchangeOptions {
  /** The routing key of messages that are published without one, such as those of a `relay`. Default: empty. */
  readonly routingKey?: string;
}

/** Options of an exchange's `publish` and `publishAll`. */
export interface RabbitMqPublishOptions extends CallOptions {
  /** At most 255 bytes. Default: the `routingKey` option of `exchange`. */
  readonly routingKey?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

export const shortString: Rule = (value, call, name) => {
  is.text(value, call, name);
  if (Buffer.byteLength(String(value)) > 255) throw badValue(value, call, name, "use at most 255 bytes");
  return value;
};

export const QUEUE: Spec<RabbitMqQueueOptions & { codec: unknown }> = { ...BROKER_QUEUE, create: is.boolean };

export const EXCHANGE: Spec<RabbitMqExchangeOptions & { codec: unknown }> = {
  codec: is.codec,
  routingKey: shortString,
  [STRICT]: true,
};

export const EXCHANGE_PUBLISH: Spec<RabbitMqPublishOptions> = {
  ...is.CALL,
  routingKey: shortString,
  headers: messageHeaders,
  [STRICT]: true,
  [MISPLACED]: { key: "use routingKey", delay: "an exchange cannot delay messages; send them to a queue" },
};

export const RABBITMQ_OPTIONS: Spec<RabbitMqOptions> = {
  signal: BACKEND.signal,
  logger: BACKEND.logger,
  connectTimeoutMs: BACKEND.connectTimeoutMs,
  tls: GRPC.tls,
  username: is.text,
  password: is.secret(is.text, "a string"),
  heartbeatMs: is.number(1_000, 65_535_000),
  requestTimeoutMs: timerDuration,
  maxMessageBytes: is.integer(1, 512 * 2 ** 20),
  consumerTimeoutMs: is.orInfinity(timerDuration),
  create: is.boolean,
  [STRICT]: true,
};
