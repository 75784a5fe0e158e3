/** Scripts and checks for the tests of the connection layer. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import {
  type RedisConnection,
  type Reply,
  type Script,
  script,
} from "../../../src/backends/redis/connection/connection.ts";
import { openConnection } from "../../../src/backends/redis/connection/open.ts";
import type { RedisOptions, RedisTarget } from "../../../src/backends/redis/connection/options.ts";
import { eventually } from "../../support/eventually.ts";

const SET = script("for _, key in ipairs(KEYS) do redis.call('SET', key, ARGV[1]) end return {ARGV[1], #KEYS}");
export const INCREMENT: Script = script("return redis.call('INCR', KEYS[1])");
const PUBLISH = script("return redis.call('PUBLISH', KEYS[1], ARGV[1])");

export const PATIENT = { connectTimeoutMs: 60_000 };

export function until<T>(description: string, check: () => T | Promise<T>): Promise<T> {
  return eventually(description, check, { withinMs: 15_000 });
}

/** Opens a connection that is closed after the test. */
export async function open(t: TestContext, target: RedisTarget, options: RedisOptions = {}): Promise<RedisConnection> {
  const connection = await openConnection(target, { ...PATIENT, ...options });
  t.after(() => connection.close());
  return connection;
}

/** Sets the keys. It retries only if the server stalls, so that any other failure fails the test. */
export async function set(connection: RedisConnection, value: string, ...keys: string[]): Promise<Reply> {
  for (;;) {
    try {
      return await connection.run(SET, keys, [value]);
    } catch (error) {
      if (!String(error).includes("no response")) throw error;
    }
  }
}

/** Subscribes to a channel. The returned `delivers` publishes a message repeatedly until it arrives. */
export function listen(
  connection: RedisConnection,
  channel: string,
): { notices(): number; delivers(message: string): Promise<void> } {
  const messages: string[] = [];
  let notices = 0;
  connection.subscribe(channel, { onMessage: (message) => messages.push(message), onSubscribed: () => notices++ });
  return {
    notices: () => notices,
    delivers: (message) =>
      until(`message ${message}`, async () => {
        await connection.run(PUBLISH, [channel], [message]);
        assert.ok(messages.includes(message));
      }),
  };
}
