/** Credentials that change under traffic, and properties for other programs. */
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import type { RabbitMqClient } from "../../../src/backends/rabbitmq/index.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing } from "../../support/programs.ts";
import { underTraffic } from "../messages/traffic.ts";
import { RABBITMQ } from "./server.ts";
import { nativeChannel, next, open, type Setup, setUp, until, watchWarnings } from "./setup.ts";

const SIGNING_KEY = "k".repeat(32);
const TOKEN_SECONDS = 10;

function jwt(): string {
  const scope = ["configure", "read", "write"].map((right) => `rabbitmq.${right}:*/*`);
  const claims = { sub: "service", aud: ["rabbitmq"], scope, exp: Math.floor(Date.now() / 1_000) + TOKEN_SECONDS };
  const parts = [{ alg: "HS256", kid: "k" }, claims].map((part) =>
    Buffer.from(JSON.stringify(part)).toString("base64url"),
  );
  return [...parts, createHmac("sha256", SIGNING_KEY).update(parts.join(".")).digest("base64url")].join(".");
}

/** Only a send that is in flight when its connection is cut may fail. */
async function survives(client: RabbitMqClient, name: string, change: Parameters<typeof underTraffic>[2]) {
  const queue = client.queue(name);
  const received: string[] = [];
  await using _worker = queue.process(async ({ value }) => received.push(value));
  const errors = await underTraffic((value) => queue.send(value), received, change);
  assert.deepEqual(
    errors.filter(({ code }) => code !== "OUTCOME_UNKNOWN"),
    [],
  );
}

describe("RabbitMQ", { skip: missing(RABBITMQ) }, () => {
  let setup: Setup;
  before(async () => {
    setup = await setUp();
  });
  after(async () => {
    await setup?.server.stop();
    await setup?.authority[Symbol.asyncDispose]();
  });
  const administer = (call: string, ...args: string[]) =>
    setup.server.evaluate(
      `rabbit_auth_backend_internal:${call}(${[...args, "test"].map((arg) => `<<"${arg}">>`).join()})`,
    );

  test("new connections use the current password and username", async (t) => {
    for (const name of ["blue", "green"]) {
      await administer("add_user", name, "first");
      await administer("set_permissions", name, "/", ".*", ".*", ".*");
    }
    using proxy = await FaultProxy.start(setup.server.port);
    let [username, password] = ["blue", "first"];
    const client = await open(t, `amqp://127.0.0.1:${proxy.port}`, {
      username: () => username,
      password: async () => password,
    });
    await survives(client, "passwords", async (delivered) => {
      await administer("change_password", "blue", "second");
      await delivered();
      password = "second";
      proxy.disconnect();
      await delivered();
      [username, password] = ["green", "first"];
      await administer("delete_user", "blue");
      proxy.disconnect();
    });
  });

  test("a wrong password or a failing function is AUTH_FAILED, and shows no secret", async (t) => {
    for (const password of [() => "hunter2", () => Promise.reject(new Error("hunter2"))]) {
      const refused = open(t, setup.server.url, { password });
      await assert.rejects(refused, { code: "AUTH_FAILED" });
      await assert.rejects(refused, (error) => !inspect(error, { depth: 10 }).includes("hunter2"));
    }
    await assert.rejects(open(t, setup.server.url, { passwordRefreshMs: 1_000 }), /give password as a function/);
  });

  test("new connections present the current certificate", async (t) => {
    const { authority, server, tlsPort } = setup;
    using proxy = await FaultProxy.start(tlsPort);
    let files = await authority.sign("blue");
    const tls = {
      ca: readFileSync(authority.cacert),
      cert: () => readFileSync(files.cert),
      key: () => readFileSync(files.key),
    };
    await survives(await until(() => open(t, `amqps://127.0.0.1:${proxy.port}`, { tls })), "mtls", async () => {
      files = await authority.sign("green");
      proxy.disconnect();
    });
    const subjects =
      'lists:flatten(io_lib:format("~0p", [rabbit_networking:connection_info_all([peer_cert_subject])]))';
    assert.match(await server.evaluate(subjects), /CN=green/);
  });

  test("contentType and correlationId reach other clients, and survive a delay and a retry", async (t) => {
    const client = await open(t, setup.server.url);
    const [queue, exchange] = [client.queue("typed"), client.exchange("", { routingKey: "typed" })];
    const given = { contentType: "text/plain", correlationId: "é-7" };
    await queue.send("a", given);
    await queue.sendAll(["b"], given);
    await exchange.publish("c", given);
    await exchange.publishAll(["d"], given);
    const channel = await nativeChannel(t, setup.server.url);
    for (let i = 0; i < 4; i++)
      assert.partialDeepStrictEqual(await channel.get("typed", { noAck: true }), { properties: given });
    await queue.send("e", { ...given, delayMs: 100 });
    const consumer = queue.consumer();
    await (await next(consumer)).retry();
    assert.partialDeepStrictEqual((await next(consumer)).properties, given);
    await assert.rejects(queue.send("f", { correlationId: "é".repeat(128) }), /at most 255 bytes/);
  });

  test("with passwordRefreshMs, a held message outlasts its connection's first token and a failing function", async (t) => {
    const key = `#{<<"alg">> => <<"HS256">>, <<"kty">> => <<"oct">>, <<"k">> => <<"${Buffer.from(SIGNING_KEY).toString("base64url")}">>}`;
    await setup.server.evaluate(
      [
        "{ok, _} = application:ensure_all_started(rabbitmq_auth_backend_oauth2)",
        'application:set_env(rabbitmq_auth_backend_oauth2, resource_server_id, <<"rabbitmq">>)',
        `application:set_env(rabbitmq_auth_backend_oauth2, key_config, [{signing_keys, #{<<"k">> => {map, ${key}}}}])`,
        "application:set_env(rabbit, auth_backends, [rabbit_auth_backend_internal, rabbit_auth_backend_oauth2])",
      ].join(),
    );
    const warned = watchWarnings(t);
    let isDown = false;
    const password = async (): Promise<string> => (isDown ? await Promise.reject(new Error("down")) : jwt());
    const client = await open(t, setup.server.url, { password, passwordRefreshMs: 500 });
    const unrefreshed = await open(t, setup.server.url, { password });
    await client.queue("kept").send("a");
    const kept = await next(client.queue("kept").consumer());
    await survives(client, "tokens", async () => {
      isDown = true;
      await warned(/keeps its previous password: the password function/);
      isDown = false;
      await sleep(TOKEN_SECONDS * 1_000);
    });
    await client.queue("late").send("b");
    await assert.rejects(next(unrefreshed.queue("late").consumer()), { code: "PERMISSION_DENIED", message: /expired/ });
    assert.equal((await next(client.queue("late").consumer())).value, "b");
    await kept.ack();
  });
});
