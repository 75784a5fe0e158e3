/** `quorate/rabbitmq`: message queues on RabbitMQ's quorum queues. */

import { connectWithTimeout } from "../../client/drivers/connect.ts";
import { type Codec, plain } from "../../client/kv/codec.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { Broker } from "./broker.ts";
import { type QueueContext, queueContext } from "./context.ts";
import { Dialer } from "./dialer.ts";
import { type ExchangeContext, exchangeContext, RabbitExchange } from "./exchange.ts";
import type { RabbitMqClient, RabbitMqExchange, RabbitMqQueue } from "./interfaces.ts";
import {
  EXCHANGE,
  QUEUE,
  RABBITMQ_OPTIONS,
  type RabbitMqExchangeOptions,
  type RabbitMqOptions,
  type RabbitMqQueueOptions,
  shortString,
} from "./options.ts";
import { RabbitQueue } from "./queue.ts";

export * from "../../brokers/public.ts";
export type * from "./interfaces.ts";
export type {
  RabbitMqExchangeOptions,
  RabbitMqOptions,
  RabbitMqPublishOptions,
  RabbitMqQueueOptions,
  RabbitMqSendOptions,
} from "./options.ts";

/**
 * Connects to a RabbitMQ node or cluster. `connectTimeoutMs` is divided among the hosts.
 *
 * The client tries the next host also if a node does not respond for a third of `requestTimeoutMs` (at least 5 s). A
 * consumer also moves if its node delivers nothing while another reports ready messages. That check needs a third
 * connection.
 * @param url such as `amqp://user:password@host1,host2/vhost`, or `amqps://` for TLS
 * @throws QuorateError `INVALID_ARGUMENT`, `UNAVAILABLE`, `AUTH_FAILED`, `PERMISSION_DENIED`, `FAILED_PRECONDITION`
 */
export async function connect(url: string | URL, options?: RabbitMqOptions): Promise<RabbitMqClient> {
  options = checkOptions("connect", options, RABBITMQ_OPTIONS);
  const dialer = new Dialer(url, options);
  const broker = new Broker(
    dialer,
    await connectWithTimeout(dialer.target, options, (ctx) => dialer.dial(ctx)),
    options,
  );
  const createsByDefault = options.create ?? true;
  const queues = new Map<string, QueueContext>();
  const exchanges = new Map<string, ExchangeContext>();
  return {
    queue<In, Out>(name: string, given?: RabbitMqQueueOptions & { codec?: Codec<In, Out> }): RabbitMqQueue<In, Out> {
      is.nameOf("queue")(name, "queue", "name");
      const {
        codec = plain as Codec<In, Out>,
        create = createsByDefault,
        ...settings
      } = checkOptions("queue", given, QUEUE);
      const key = `${create}:${name}`;
      const context = queues.get(key) ?? queueContext(broker, name, create);
      queues.set(key, context);
      return new RabbitQueue(context, codec, settings);
    },
    exchange<In>(name: string, given?: RabbitMqExchangeOptions & { codec?: Codec<In, unknown> }): RabbitMqExchange<In> {
      shortString(name, "exchange", "name");
      const { codec = plain as Codec<In, unknown>, routingKey = "" } = checkOptions("exchange", given, EXCHANGE);
      const context = exchanges.get(name) ?? exchangeContext(broker, name);
      exchanges.set(name, context);
      return new RabbitExchange(context, codec, routingKey);
    },
    status: () => broker.progress.status(),
    close: () => broker.close(),
    [Symbol.asyncDispose]: () => broker.close(),
  };
}
