/** `quorate/rabbitmq`: message queues on RabbitMQ's quorum queues. */
import { checkOptions } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { connectWithTimeout } from "../../drivers/connect.ts";
import { BROKER_QUEUE } from "../../drivers/messages/option-rules.ts";
import { type Codec, type Encoded, plain } from "../../kv/codec.ts";
import type {
  BrokerProcessor,
  BulkDeadLetterQueue,
  MessageProcessorOptions,
  MessageQueue,
  MessageQueueOptions,
  QueueDeadLetter,
  QueueMessage,
  QueueProvider,
} from "../../work/interfaces.ts";
import { Broker } from "./broker.ts";
import { type QueueContext, queueContext } from "./context.ts";
import { Dialer } from "./dialer.ts";
import { RABBITMQ_OPTIONS, type RabbitMqOptions } from "./options.ts";
import { RabbitQueue } from "./queue.ts";

export * from "../../drivers/messages/public.ts";
export type { RabbitMqOptions } from "./options.ts";

/** A queue on RabbitMQ. */
export interface RabbitMqQueue<In, Out = In> extends MessageQueue<In, Out> {
  readonly deadLetters: BulkDeadLetterQueue<QueueDeadLetter<Out>>;
  process(handle: (message: QueueMessage<Out>) => Promise<unknown>, options?: MessageProcessorOptions): BrokerProcessor;
  raw(): RabbitMqQueue<Uint8Array>;
}

/** A Quorate client on RabbitMQ. */
export interface RabbitMqClient extends QueueProvider, AsyncDisposable {
  queue<In, Out = In>(
    name: string,
    options: MessageQueueOptions & { readonly codec: Codec<In, Out> },
  ): RabbitMqQueue<In, Out>;
  queue(name: string, options?: MessageQueueOptions): RabbitMqQueue<Encoded, string>;
  /** Stops consumers, waits up to 5 s for pending sends, and disconnects. Unsettled messages are redelivered. */
  close(): Promise<void>;
}

/**
 * Connects to a RabbitMQ node or cluster.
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
  const contexts = new Map<string, QueueContext>();
  return {
    queue<In, Out>(name: string, given?: MessageQueueOptions & { codec?: Codec<In, Out> }): RabbitMqQueue<In, Out> {
      is.nameOf("queue")(name, "queue", "name");
      const { codec = plain as Codec<In, Out>, ...settings } = checkOptions("queue", given, BROKER_QUEUE);
      const context = contexts.get(name) ?? queueContext(broker, name);
      contexts.set(name, context);
      return new RabbitQueue(context, codec, settings);
    },
    close: () => broker.close(),
    [Symbol.asyncDispose]: () => broker.close(),
  };
}
