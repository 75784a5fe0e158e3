/** Compiles only if the processor of every backend has `on` and `off` without an optional call. */
import type { KafkaConnection } from "../../../src/backends/kafka/index.ts";
import type { RabbitMqClient } from "../../../src/backends/rabbitmq/index.ts";
import type { MessageFailed, Quorate } from "../../../src/index.ts";

export function listen(q: Quorate, rabbit: RabbitMqClient, kafka: KafkaConnection): void {
  const handle = async (): Promise<void> => undefined;
  const listener = ({ id }: MessageFailed): string => id;
  q.queue("a").process(handle).on("failed", listener).off("failed", listener);
  q.topic("a").group("g").process(handle).on("failed", listener).off("failed", listener);
  rabbit.queue("a").raw().process(handle).on("failed", listener).off("failed", listener);
  kafka.topic("a").group("g").process(handle).on("failed", listener).off("failed", listener);
}
