/**
 * The interface that the broker benchmark uses for one queue or topic, implemented with Quorate or with a bare client.
 */
import { bytes } from "../../src/client/kv/codec.ts";
import { openChannel } from "../../test/backends/messages/channel.ts";
import type { Kind, MessageClient } from "../../test/backends/messages/fixture.ts";

export const BODY: Buffer = Buffer.alloc(256, "x");
export const PARTITIONS = 8;
export const PREFETCH = 256;
export const BATCH = 500;

export interface Subject {
  /** Sends `count` messages in one call, and resolves when all are confirmed. */
  send(count: number): Promise<unknown>;
  /**
   * Starts a consumer that acknowledges each message after `handle` resolves. Disposing of the result flushes the
   * acknowledgements and stops the consumer.
   */
  consume(handle: () => Promise<void>): Promise<AsyncDisposable>;
}

export function quorateSubject(client: MessageClient, kind: Kind, name: string): Subject {
  const channel = openChannel(client, kind, name, { codec: bytes, partitions: PARTITIONS });
  return {
    send: (count) => (count === 1 ? channel.send(BODY) : channel.sendAll(Array.from({ length: count }, () => BODY))),
    consume: async (handle) => channel.process(handle, { prefetch: PREFETCH }),
  };
}

/** Sends `total` messages, `batch` per call, with `inFlight` concurrent calls. */
export async function sendMany(subject: Subject, total: number, batch: number, inFlight: number): Promise<void> {
  let left = total;
  const sender = async (): Promise<void> => {
    while (left > 0) {
      const count = Math.min(batch, left);
      left -= count;
      await subject.send(count);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, sender));
}

/** Resolves with the running consumer when it has handled `total` messages. */
export async function consumeMany(subject: Subject, total: number): Promise<AsyncDisposable> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let handled = 0;
  const consumer = await subject.consume(async () => {
    if (++handled === total) resolve();
  });
  await promise;
  return consumer;
}
