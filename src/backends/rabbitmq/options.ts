import { BROKER_QUEUE, BROKER_SEND } from "../../brokers/option-rules.ts";
import { GRPC, type TlsOptions } from "../../client/connection/grpc/options.ts";
import { orFunction } from "../../client/connection/secret.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { BACKEND, type BackendOptions } from "../../client/drivers/connect.ts";
import { badValue, MISPLACED, type Rule, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { timerDuration } from "../../shared/arguments/times.ts";
import type { MessageQueueOptions, MessageSendOptions } from "../../work/api/interfaces.ts";
import { messageHeaders } from "../../work/checks/option-rules.ts";

/** Options of `connect` for RabbitMQ. */
export interface RabbitMqOptions extends Omit<BackendOptions, "sessionTtlMs"> {
  /** Certificates for an `amqps` URL. */
  readonly tls?: TlsOptions;
  /** The username, or a function that is called for each new connection. Default: the URL's, or else `guest`. */
  readonly username?: string | (() => string | Promise<string>);
  /** The password, or a function that is called for each new connection. Default: the URL's, or else `guest`. */
  readonly password?: string | (() => string | Promise<string>);
  /**
   * Also calls the `password` function at this interval, in ms, and sends a changed result on the open connections. Set it
   * for OAuth 2 tokens, because the broker denies access once a connection's token has expired. Default: never.
   *
   * Set it well below the time that a token has left when your function replaces it.
   */
  readonly passwordRefreshMs?: number;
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
  /**
   * The default of `create` for this client's queues. Default true.
   *
   * Without the delay queues, delayed sends fail, and retries circulate in the main queue with a warning. To declare
   * them, send once with the longest delay from a client that may. Without a durable `quorate.dead.NAME`, dead letters
   * stay undelivered in the main queue, with a warning. Without `quorate.lock.NAME`, dead-letter operations can miss
   * letters that another client is scanning.
   */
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

/** The AMQP properties that a sender can set, each of at most 255 bytes. Consumers find them in `properties`. */
export interface RabbitMqPropertyOptions {
  /** The MIME type of the body, such as `application/json`. It does not select a codec. */
  readonly contentType?: string | undefined;
  /** Relates the message to another, such as a reply to its request. */
  readonly correlationId?: string | undefined;
}

/** Options of a queue's `send` and `sendAll` on RabbitMQ. */
export interface RabbitMqSendOptions extends MessageSendOptions, RabbitMqPropertyOptions {}

/** Options of an exchange's `publish` and `publishAll`. */
export interface RabbitMqPublishOptions extends CallOptions, RabbitMqPropertyOptions {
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

const PROPERTIES: Spec<RabbitMqPropertyOptions> = {
  contentType: shortString,
  correlationId: shortString,
};

export const SEND: Spec<RabbitMqSendOptions> = { ...BROKER_SEND, ...PROPERTIES };

export const EXCHANGE_PUBLISH: Spec<RabbitMqPublishOptions> = {
  ...is.CALL,
  ...PROPERTIES,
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
  username: orFunction(is.text),
  password: orFunction(is.secret(is.text, "a string")),
  passwordRefreshMs: timerDuration,
  heartbeatMs: is.number(1_000, 65_535_000),
  requestTimeoutMs: timerDuration,
  maxMessageBytes: is.integer(1, 512 * 2 ** 20),
  consumerTimeoutMs: is.orInfinity(timerDuration),
  create: is.boolean,
  [STRICT]: true,
};
