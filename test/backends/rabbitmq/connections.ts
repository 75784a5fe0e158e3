import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import amqp from "amqplib";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { fromNpm } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { assertCopiesUnchanged } from "./foreign.ts";
import { hasLength, nativeChannel, next, open, PASSWORD, type Setup, until, VHOST, watchWarnings } from "./setup.ts";

const OLDEST_AMQPLIB = fromNpm("amqplib 1.0.3", ["amqplib@1.0.3"]);

export function connectionTests(setup: () => Setup): void {
  test("verifies the server's certificate and presents a client certificate (mTLS)", async (t) => {
    const { authority, tlsPort, server } = setup();
    const { cert, key } = await authority.sign("client");
    const ca = readFileSync(authority.cacert);
    const tls = { ca, cert: readFileSync(cert), key: readFileSync(key) };
    const url = `amqps://127.0.0.1:${tlsPort}`;
    const client = await eventually("the TLS listener has started", () => open(t, url, { tls }), { withinMs: 15_000 });
    const queue = client.queue("tls");
    await queue.send("secret");
    assert.equal((await next(queue.consumer())).value, "secret");
    await assert.rejects(open(t, url), /self-signed/);
    await assert.rejects(open(t, url, { tls: { ...tls, serverName: "other" } }), /other.*TLS/);
    await assert.rejects(open(t, url, { tls: { ca } }), { code: "UNAVAILABLE" });
    await assert.rejects(open(t, server.url, { tls }), /not encrypted/);
  });

  test("works in a virtual host with the documented permissions", async (t) => {
    const { server } = setup();
    const base = `amqp://app:${encodeURIComponent(PASSWORD)}@127.0.0.1:${server.port}`;
    const client = await open(t, `${base}/${encodeURIComponent(VHOST)}`);
    const queue = client.queue("orders");
    const { messageId } = await queue.send("order", { delayMs: 300 });
    await (await next(queue.consumer())).reject("no");
    await hasLength((await open(t, `${server.url}/%2F`)).queue("orders"), {});
    assert.equal(await queue.deadLetters.drop(messageId), true);
    await assert.rejects(client.queue("other").send("x"), { code: "PERMISSION_DENIED" });
    await assert.rejects(open(t, `${base}/absent`), { code: "PERMISSION_DENIED", message: /virtual host "absent"/ });
  });

  test("read permission is enough to consume from an existing queue", async (t) => {
    const owner = await open(t, setup().server.url);
    for (const name of ["readable", "private"]) await owner.queue(name).send("x");
    const reader = await open(t, setup().server.url, { username: "reader", password: PASSWORD });
    assert.equal((await next(reader.queue("readable").consumer())).value, "x");
    await assert.rejects(reader.queue("readable").send("y"), { code: "PERMISSION_DENIED" });
    await assert.rejects(next(reader.queue("private").consumer()), { code: "PERMISSION_DENIED" });
  });

  test("fails over to the next host", async (t) => {
    const { port } = setup().server;
    using proxy = await FaultProxy.start(port);
    const hosts = [await freePort(), proxy.port, port].map((one) => `127.0.0.1:${one}`);
    const queue = (await open(t, `amqp://${hosts.join(",")}`)).queue("failover");
    await queue.send("x");
    const consumer = queue.consumer();
    const first = await next(consumer);
    proxy[Symbol.dispose]();
    assert.equal((await next(consumer)).attempt, 2);
    await assert.rejects(first.ack(), { code: "FENCED" });
  });

  test("leaving a silent node keeps its held messages and the order of sends", async (t) => {
    const { port } = setup().server;
    using first = await FaultProxy.start(port);
    using second = await FaultProxy.start(port);
    const client = await open(t, `amqp://127.0.0.1:${first.port},127.0.0.1:${second.port}`, {
      requestTimeoutMs: 30_000,
    });
    const queue = client.queue("left");
    await queue.send("held");
    const consumer = queue.consumer({ prefetch: 1 });
    const held = await next(consumer);
    first.freeze();
    const counting = queue.length();
    const sends = [queue.send("in flight")];
    await counting;
    sends.push(queue.send("later"));
    await queue.length();
    first.heal();
    await Promise.all(sends);
    await held.ack();
    for (const value of ["in flight", "later"]) {
      const message = await next(consumer);
      assert.deepEqual([message.value, message.attempt], [value, 1]);
      await message.ack();
    }
    await consumer.close();
    await until(() => assert.equal(first.connections, 0));
  });

  test("consumer timeouts in the form of RabbitMQ 4.3 abort the handler, warn and use attempts", async (t) => {
    const warned = watchWarnings(t);
    // 4.3 sends basic.cancel, which amqplib delivers as null, and counts the return in another header.
    const channels = Object.getPrototypeOf(Object.getPrototypeOf(await nativeChannel(t, setup().server.url)));
    const { consume } = channels;
    let cancel: () => void;
    t.mock.method(channels, "consume", function (name, receive, options) {
      const deliver = (raw) => {
        const { "x-delivery-count": count, ...headers } = raw.properties.headers ?? {};
        if (count !== undefined) raw.properties.headers = { ...headers, "x-acquired-count": count };
        cancel = () => receive(null);
        receive(raw);
      };
      return consume.call(this, name, deliver, options);
    });
    const queue = (await open(t, setup().server.url)).queue("cancelled by 4.3", { attempts: 3 });
    await queue.send("x");
    const consumer = queue.consumer();
    for (const attempt of [1, 2, 3]) {
      const message = await next(consumer);
      assert.equal(message.attempt, attempt);
      cancel();
      await until(() => assert.ok(message.signal.aborted));
    }
    await hasLength(queue, { dead: 1 });
    await warned(/"cancelled by 4.3" was cancelled by the broker, probably for exceeding its consumer timeout/);
  });

  test("missed heartbeats abort the signal of an unacknowledged message, and its ack() fails with FENCED", async (t) => {
    const { port, url } = setup().server;
    using proxy = await FaultProxy.start(port);
    await (await open(t, url)).queue("silence").send("x");
    const client = await open(t, `amqp://127.0.0.1:${proxy.port}`, { heartbeatMs: 1_000 });
    const message = await next(client.queue("silence").consumer());
    proxy.freeze();
    if (message.held) await once(message.signal, "abort");
    await assert.rejects(message.ack(), { code: "FENCED" });
  });

  test("during a resource alarm sends wait and consumers continue", async (t) => {
    const { server } = setup();
    const client = await open(t, server.url);
    const [backlog, blocked] = [client.queue("backlog"), client.queue("blocked")];
    await backlog.sendAll(["a", "b"]);
    await blocked.send("before");
    const warning = t.mock.method(process, "emitWarning", () => undefined);
    const sends: Promise<unknown>[] = [];
    await server.evaluate("vm_memory_monitor:set_vm_memory_high_watermark(0.0)");
    try {
      const isBlocked = (): void => {
        sends.push(blocked.send("during"));
        assert.match(String(warning.mock.calls.at(-1)?.arguments[0]), /blocking publishers \(low on memory/);
      };
      await eventually("the connection is blocked", isBlocked, { withinMs: 15_000 });
      await assert.rejects(blocked.send("never", { timeoutMs: 50 }), { code: "TIMEOUT" });
      const consumer = backlog.consumer({ prefetch: 1 });
      await (await next(consumer)).ack();
      assert.equal((await next(consumer)).value, "b");
    } finally {
      await server.evaluate("vm_memory_monitor:set_vm_memory_high_watermark(0.6)");
    }
    await Promise.all(sends);
    await hasLength(blocked, { ready: 1 + sends.length });
  });

  test("works with the oldest amqplib that package.json allows", { skip: missing(OLDEST_AMQPLIB) }, async (t) => {
    const native = await nativeChannel(t, setup().server.url);
    const oldest = createRequire(join(OLDEST_AMQPLIB.directory, "package.json"))("amqplib");
    const connect = t.mock.method(amqp, "connect", oldest.connect);
    await assertCopiesUnchanged(native, await open(t, setup().server.url), "oldest");
    assert.equal(connect.mock.callCount(), 2);
    const { authority, tlsPort } = setup();
    const { cert, key } = await authority.sign("oldest");
    const tls = { ca: readFileSync(authority.cacert), cert: readFileSync(cert), key: readFileSync(key) };
    await eventually("TLS to an IP address", () => open(t, `amqps://127.0.0.1:${tlsPort}`, { tls }), {
      withinMs: 15_000,
    });
  });

  test("refuses an amqplib that predates native promises", async (t) => {
    t.mock.method(amqp, "connect", () => ({ catch: () => undefined }));
    await assert.rejects(open(t, setup().server.url), { code: "FAILED_PRECONDITION", message: /older than 0\.10/ });
  });
}
