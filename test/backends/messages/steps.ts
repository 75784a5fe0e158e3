/** Steps and assertions that several message scenarios share. */
import assert from "node:assert/strict";
import { QuorateError } from "../../../src/errors.ts";
import type { MessageConsumer, MessageProcessor, ReceivedMessage } from "../../../src/work/api/interfaces.ts";
import { eventually } from "../../support/eventually.ts";
import { LIMIT } from "../conformance/steps.ts";
import type { Channel } from "./channel.ts";

export { LIMIT };
export const INVALID: { readonly code: string } = { code: "INVALID_ARGUMENT" };
export const HOUR_MS = 3_600_000;

/** Returns `count` distinct strings in sorted order. */
export function numbered(count: number, prefix = "m"): string[] {
  return Array.from({ length: count }, (_, index) => prefix + String(index).padStart(5, "0"));
}

export function valuesOf<T>(messages: readonly { readonly value: T }[]): T[] {
  return messages.map(({ value }) => value);
}

export async function next<M>(consumer: MessageConsumer<M>): Promise<M> {
  const [message, ...others] = await consumer.receive({ ...LIMIT, max: 1 });
  assert.ok(message !== undefined, "the consumer closed");
  assert.equal(others.length, 0);
  return message;
}

/** Receives and acknowledges `count` messages with a new consumer. */
export async function take<M extends ReceivedMessage>(
  source: { consumer(): MessageConsumer<M> },
  count: number,
): Promise<M[]> {
  await using consumer = source.consumer();
  const messages: M[] = [];
  while (messages.length < count) {
    const batch = await consumer.receive({ ...LIMIT, max: count - messages.length });
    assert.ok(batch.length > 0, "the consumer closed");
    messages.push(...batch);
    await Promise.all(batch.map((message) => message.ack()));
  }
  return messages;
}

/** Polls until `read` returns `expected`, for up to 20 seconds. */
export function becomes<T>(description: string, read: () => T | Promise<T>, expected: T): Promise<void> {
  return eventually(description, async () => assert.deepEqual(await read(), expected), {
    withinMs: 20_000,
    everyMs: 100,
  });
}

/** Waits until the channel reports these counts. Brokers update their counts asynchronously. */
export function countsBecome<T>(channel: Channel<T>, pending: number, dead = 0): Promise<void> {
  return becomes("the message counts", () => channel.counts(), { pending, dead });
}

/** Runs a processor that records the values it handles. */
export function collect(
  channel: Channel<string>,
): MessageProcessor & { handled(values: readonly string[]): Promise<void> } {
  const seen = new Set<string>();
  const processor = channel.process(async ({ value }) => seen.add(value), { concurrency: 8 });
  return Object.assign(processor, {
    handled: (values: readonly string[]) =>
      becomes("unhandled messages", () => values.filter((value) => !seen.has(value)), []),
  });
}

/**
 * Returns true if the send was confirmed, and false after a retryable error, a timeout or an unknown outcome. Rethrows
 * any other error.
 */
export async function isConfirmed(send: Promise<unknown>): Promise<boolean> {
  try {
    await send;
    return true;
  } catch (error) {
    if (error instanceof QuorateError && (error.retryable || /^(OUTCOME_UNKNOWN|TIMEOUT)$/.test(error.code)))
      return false;
    throw error;
  }
}

/** Blocks handlers until it is opened. Disposal opens it, so that a failed test can still drain its processor. */
export function latch(): Disposable & { readonly opened: Promise<void>; open(): void } {
  const { promise, resolve } = Promise.withResolvers<void>();
  return { opened: promise, open: resolve, [Symbol.dispose]: resolve };
}
