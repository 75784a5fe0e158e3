/** Starts the RabbitMQ node that the integration tests share, and opens clients that are closed after their test. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import * as amqp from "amqplib";
import {
  connect,
  type MessageConsumer,
  type MessageCounts,
  type MessageQueue,
  type RabbitMqClient,
  type RabbitMqOptions,
} from "../../../src/backends/rabbitmq/index.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { RabbitServer } from "./server.ts";

export const LONG_TIMEOUTS = { connectTimeoutMs: 60_000, heartbeatMs: 60_000, requestTimeoutMs: 120_000 };
export const VHOST = "shop/ü 100%";
export const PASSWORD = "p@ss/ü:word";

const DEFINITIONS = {
  vhosts: [{ name: "/" }, { name: VHOST }],
  users: [
    { name: "guest", password: "guest", tags: [] },
    { name: "app", password: PASSWORD, tags: [] },
    { name: "worker", password: PASSWORD, tags: [] },
    { name: "reader", password: PASSWORD, tags: [] },
  ],
  permissions: [
    { user: "guest", vhost: "/", configure: ".*", write: ".*", read: ".*" },
    {
      user: "app",
      vhost: VHOST,
      configure: "^(orders$|quorate\\.)",
      write: "^(amq\\.default$|quorate\\.)",
      read: "^(orders$|quorate\\.)",
    },
    { user: "worker", vhost: "/", configure: "^$", write: "^amq\\.default$", read: ".*" },
    { user: "reader", vhost: "/", configure: "^$", write: "^$", read: "readable$" },
  ],
};

export interface Setup {
  readonly server: RabbitServer;
  readonly authority: CertificateAuthority;
  readonly tlsPort: number;
}

export async function setUp(): Promise<Setup> {
  const authority = await CertificateAuthority.create();
  const { cert, key } = await authority.sign("rabbitmq");
  const tlsPort = await freePort();
  const definitions = join(dirname(cert), "definitions.json");
  writeFileSync(definitions, JSON.stringify(DEFINITIONS));
  const server = await RabbitServer.start([
    `load_definitions = ${definitions}`,
    `listeners.ssl.1 = 127.0.0.1:${tlsPort}`,
    `ssl_options.cacertfile = ${authority.cacert}`,
    `ssl_options.certfile = ${cert}`,
    `ssl_options.keyfile = ${key}`,
    "ssl_options.verify = verify_peer",
    "ssl_options.fail_if_no_peer_cert = true",
  ]);
  return { server, authority, tlsPort };
}

export async function open(t: TestContext, url: string, options?: RabbitMqOptions): Promise<RabbitMqClient> {
  const client = await connect(url, { ...LONG_TIMEOUTS, ...options });
  t.after(() => client.close());
  return client;
}

export async function nativeChannel(t: TestContext, url: string): Promise<amqp.ConfirmChannel> {
  const connection = await amqp.connect(url);
  t.after(() => connection.close());
  return await connection.createConfirmChannel();
}

export async function next<Message>(consumer: MessageConsumer<Message>): Promise<Message> {
  const [message] = await consumer.receive({ timeoutMs: 60_000 });
  assert.ok(message);
  return message;
}

export function until<T>(check: () => T | Promise<T>): Promise<T> {
  return eventually(String(check), check, { withinMs: 15_000 });
}

/** Returns a function that waits for a warning. Concurrent tests must match on the names of their queues. */
export function watchWarnings(t: TestContext): (pattern: RegExp) => Promise<void> {
  const messages: string[] = [];
  const listener = ({ message }): void => void messages.push(message);
  process.on("warning", listener);
  t.after(() => process.off("warning", listener));
  return (pattern) => until(() => assert.match(messages.join("\n"), pattern));
}

export function hasLength(queue: Pick<MessageQueue<never>, "length">, counts: Partial<MessageCounts>): Promise<void> {
  const expected = { ready: 0, delayed: 0, dead: 0, ...counts };
  return eventually(
    "the queue has the expected message counts",
    async () => assert.deepEqual(await queue.length(), expected),
    { withinMs: 15_000 },
  );
}
