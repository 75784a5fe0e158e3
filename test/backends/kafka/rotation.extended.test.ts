/** Credentials that change under traffic, and codecs for records of other programs. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type KafkaOptions } from "../../../src/backends/kafka/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePorts } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { becomes } from "../messages/steps.ts";
import { underTraffic } from "../messages/traffic.ts";
import { LONG_TIMEOUTS } from "./context.ts";
import { KAFKA, KafkaServer } from "./server.ts";
import { warned } from "./warnings.ts";

const SESSION_MS = 5_000;
const SECURITY = "org.apache.kafka.common.security";

function jwt(sub: string): string {
  const parts = [{ alg: "none" }, { sub, exp: Date.now() / 1_000 + 600 }];
  return `${parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".")}.`;
}

describe("Kafka", { skip: missing(KAFKA), concurrency: true }, () => {
  let server: KafkaServer;
  let authority: CertificateAuthority;
  let proxy: FaultProxy;
  let saslUrl: string;
  before(async () => {
    authority = await CertificateAuthority.create();
    const { cert, key } = await authority.sign("kafka");
    const pem = (path: string): string => readFileSync(path, "utf8").replaceAll("\n", " ");
    const [sasl = 0, mtls = 0] = await freePorts(2);
    saslUrl = `kafka://127.0.0.1:${sasl}`;
    proxy = await FaultProxy.start(mtls);
    server = await KafkaServer.standalone({
      listeners: [
        { name: "SASL", protocol: "SASL_PLAINTEXT", port: sasl },
        { name: "MTLS", protocol: "SSL", port: mtls, advertisedPort: proxy.port },
      ],
      format: ["blue", "green"].flatMap((user) => ["--add-scram", `SCRAM-SHA-256=[name=${user},password=${user}-pw]`]),
      properties: {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.key": pem(key),
        "ssl.keystore.certificate.chain": pem(cert),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.certificates": pem(authority.cacert),
        "listener.name.mtls.ssl.client.auth": "required",
        "connections.max.reauth.ms": SESSION_MS,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        "listener.name.sasl.plain.sasl.jaas.config": `${SECURITY}.plain.PlainLoginModule required user_blue="blue-pw" user_green="green-pw";`,
        "listener.name.sasl.scram-sha-256.sasl.jaas.config": `${SECURITY}.scram.ScramLoginModule required;`,
        "listener.name.sasl.oauthbearer.sasl.jaas.config": `${SECURITY}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:blue;User:green;User:CN=blue;User:CN=green",
      },
    });
  });
  after(async () => {
    proxy?.[Symbol.dispose]();
    await server?.remove();
    await authority?.[Symbol.asyncDispose]();
  });

  for (const mechanism of ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"] as const) {
    test(`${mechanism}: a change of principal fails no publish and repeats no message, but a wrong secret fails`, async () => {
      let user = "blue";
      const options: KafkaOptions =
        mechanism === "OAUTHBEARER"
          ? { token: () => jwt(user === "wrong" ? "" : user) }
          : { username: () => user, password: async () => `${user}-pw` };
      await using client = await connect(saslUrl, { ...LONG_TIMEOUTS, mechanism, ...options });
      const topic = client.topic(mechanism, { partitions: 1 });
      const received: string[] = [];
      const worker = topic.group(mechanism).process(async ({ value }) => received.push(value));
      const errors = await underTraffic(
        (value) => topic.publish(value),
        received,
        async () => {
          user = "green";
          await sleep(SESSION_MS);
        },
      );
      await worker.drain();
      assert.deepEqual(errors, []);
      assert.equal(new Set(received).size, received.length);
      user = "wrong";
      await sleep(SESSION_MS);
      const message = /Invalid username or password|invalid credentials|invalid_token/;
      await assert.rejects(topic.publish("refused"), { code: "AUTH_FAILED", message });
    });
  }

  test("new connections present the current certificate", async () => {
    let files = await authority.sign("blue");
    const tls = {
      ca: readFileSync(authority.cacert),
      cert: () => readFileSync(files.cert),
      key: () => readFileSync(files.key),
    };
    await using client = await connect(`kafkas://127.0.0.1:${proxy.port}`, { ...LONG_TIMEOUTS, tls });
    const topic = client.topic("mtls", { partitions: 1 });
    const received: string[] = [];
    const worker = topic.group("mtls").process(async ({ value }) => received.push(value));
    const become = async (name: string): Promise<void> => {
      files = await authority.sign(name);
      proxy.disconnect();
    };
    assert.deepEqual(
      await underTraffic(
        (value) => topic.publish(value),
        received,
        () => become("green"),
      ),
      [],
    );
    await worker.drain();
    await become("unauthorized");
    await assert.rejects(topic.group("mtls").lag(), { code: "PERMISSION_DENIED" });
  });

  test("a prefetched record that an async decode() rejects becomes a dead letter", async () => {
    await using client = await connect(server.url, LONG_TIMEOUTS);
    await client.topic("async", { partitions: 1 }).publishAll(["1", "bad", "3"]);
    const codec = { encode: String, decode: async (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString()) };
    const group = client.topic("async", { codec }).group("async", { attempts: 1 });
    const received: unknown[] = [];
    await using _worker = group.process(async ({ value }) => received.push(await sleep(20, await value)));
    await becomes("the values", () => received, [1, 3]);
    await becomes("the dead letters", async () => (await Array.fromAsync(group.deadLetters.list())).length, 1);
  });

  test("the advice about a tombstone on an encrypted topic delivers it", async () => {
    await using client = await connect(server.url, LONG_TIMEOUTS);
    const keys = [{ id: "a", secret: Buffer.alloc(32, 7) }];
    const topic = client.topic("secret", { partitions: 1, codec: encrypted({ keys }) });
    await topic.tombstone("gone");
    await using _strict = topic.group("strict").process(async () => undefined);
    await warned(/^QUORATE_NOT_ENCRYPTED.*tombstones.*allowPlaintext: true and a plaintextCodec that accepts empty/);
    const codec = encrypted({ keys, allowPlaintext: true, plaintextCodec: { encode: String, decode: () => null } });
    const received: unknown[] = [];
    await using _advised = client
      .topic("secret", { codec })
      .group("advised")
      .process(async ({ tombstone, value }) => received.push(tombstone, value));
    await becomes("the tombstone", () => received, [true, null]);
  });
});
