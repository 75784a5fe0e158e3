/** Uses the RabbitMQ and Kafka client libraries directly, at the durability that Quorate provides. */
import { Admin, Consumer, type Message, Producer } from "@platformatic/kafka";
import { connect } from "amqplib";
import { BODY, PARTITIONS, PREFETCH, type Subject } from "./subject.ts";

const NAME = "bare";
const COMMIT_EVERY = 10_000;

/**
 * Uses RabbitMQ with a quorum queue, persistent and mandatory messages, publisher confirms, and one acknowledgement per
 * message.
 */
export async function bareAmqp(url: string): Promise<Subject & AsyncDisposable> {
  const connection = await connect(url, { noDelay: true });
  const publisher = await connection.createConfirmChannel();
  await publisher.assertQueue(NAME, { durable: true, arguments: { "x-queue-type": "quorum" } });
  return {
    send: (count) =>
      new Promise<void>((resolve, reject) => {
        let unconfirmed = count;
        const confirm = (error: Error | null): void => {
          if (error) reject(error);
          else if (--unconfirmed === 0) resolve();
        };
        for (let sent = 0; sent < count; sent++)
          publisher.sendToQueue(NAME, BODY, { persistent: true, mandatory: true }, confirm);
      }),
    async consume(handle) {
      const channel = await connection.createChannel();
      await channel.prefetch(PREFETCH);
      const { consumerTag } = await channel.consume(NAME, (message) => {
        if (message !== null) void handle().then(() => channel.ack(message));
      });
      return { [Symbol.asyncDispose]: () => channel.cancel(consumerTag).then(() => channel.close()) };
    },
    [Symbol.asyncDispose]: () => connection.close(),
  };
}

/**
 * Uses Kafka with an idempotent producer with `acks=all`, and a consumer that periodically commits the offsets that it
 * has handled.
 */
export async function bareKafka(url: string): Promise<Subject & AsyncDisposable> {
  const options = { clientId: NAME, bootstrapBrokers: [new URL(url).host] };
  const admin = new Admin(options);
  await admin.createTopics({ topics: [NAME], partitions: PARTITIONS, replicas: 1 });
  await admin.close();
  const producer = new Producer({ ...options, idempotent: true, acks: -1 });
  return {
    send: (count) => producer.send({ messages: Array.from({ length: count }, () => ({ topic: NAME, value: BODY })) }),
    async consume(handle) {
      const consumer = new Consumer({ ...options, groupId: NAME, autocommit: false, maxWaitTime: 100 });
      const stream = await consumer.consume({ topics: [NAME], mode: "committed", fallbackMode: "earliest" });
      const latest = new Map<number, Message>();
      const commit = (): Promise<unknown> =>
        Promise.all(Array.from(latest.values(), async (message) => message.commit()));
      let committed: Promise<unknown> = Promise.resolve();
      const read = async (): Promise<void> => {
        let handled = 0;
        for await (const message of stream) {
          await handle();
          latest.set(message.partition, message);
          if (++handled % COMMIT_EVERY === 0) committed = committed.then(commit);
        }
      };
      const reading = read();
      return {
        async [Symbol.asyncDispose]() {
          await committed.then(commit);
          await stream.close();
          await reading;
          await consumer.close();
        },
      };
    },
    [Symbol.asyncDispose]: () => producer.close(),
  };
}
