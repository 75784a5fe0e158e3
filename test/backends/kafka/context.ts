/** Starts the Kafka broker that the integration tests share, with a listener for each kind of connection. */
import { readFileSync } from "node:fs";
import { Admin } from "@platformatic/kafka";
import { connect, type KafkaConnection } from "../../../src/backends/kafka/index.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { KafkaServer, type KafkaSettings } from "./server.ts";

export const MODULE: URL = new URL("../../../src/backends/kafka/index.ts", import.meta.url);
/** Options for clients that must not time out on a loaded machine. */
export const LONG_TIMEOUTS = { sessionTtlMs: 120_000, connectTimeoutMs: 60_000 };
export const PASSWORD = "s3cret-word";

export interface Context {
  readonly server: KafkaServer;
  readonly client: KafkaConnection;
  readonly admin: Admin;
  /** Options for clients created directly with the Kafka library (the peer dependency). */
  readonly native: { clientId: string; bootstrapBrokers: string[] };
  /** The ports of the additional listeners. The listener on `proxied` advertises the port `proxy` to clients. */
  readonly ports: Readonly<Record<"proxied" | "proxy" | "sasl" | "mtls" | "oauth", number>>;
  readonly tls: Readonly<Record<"ca" | "cert" | "key", string>>;
  /** Creates a topic with one partition, as an operator would. */
  createTopic(name: string, config: Readonly<Record<string, string>>): Promise<void>;
}

export async function startContext(settings: Pick<KafkaSettings, "onDefaults">): Promise<Context> {
  await using authority = await CertificateAuthority.create();
  const { cert, key } = await authority.sign("kafka");
  const tls = {
    ca: readFileSync(authority.cacert, "utf8"),
    cert: readFileSync(cert, "utf8"),
    key: readFileSync(key, "utf8"),
  };
  const ports = {
    proxied: await freePort(),
    proxy: await freePort(),
    sasl: await freePort(),
    mtls: await freePort(),
    oauth: await freePort(),
  };
  const scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
  const server = await KafkaServer.standalone({
    ...settings,
    listeners: [
      { name: "PROXIED", protocol: "PLAINTEXT", port: ports.proxied, advertisedPort: ports.proxy },
      { name: "SASL", protocol: "SASL_SSL", port: ports.sasl },
      { name: "MTLS", protocol: "SSL", port: ports.mtls },
      { name: "OAUTH", protocol: "SASL_PLAINTEXT", port: ports.oauth },
    ],
    format: [256, 512].flatMap((bits) => ["--add-scram", `SCRAM-SHA-${bits}=[name=app,password=${PASSWORD}]`]),
    properties: {
      "ssl.keystore.type": "PEM",
      "ssl.keystore.key": tls.key.replaceAll("\n", " "),
      "ssl.keystore.certificate.chain": tls.cert.replaceAll("\n", " "),
      "ssl.truststore.type": "PEM",
      "ssl.truststore.certificates": tls.ca.replaceAll("\n", " "),
      "listener.name.mtls.ssl.client.auth": "required",
      "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
      "listener.name.sasl.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_app="${PASSWORD}" user_guest="${PASSWORD}";`,
      "listener.name.sasl.scram-sha-256.sasl.jaas.config": scram,
      "listener.name.sasl.scram-sha-512.sasl.jaas.config": scram,
      // Without a callback handler, the broker accepts unsigned JWTs that have not expired.
      "listener.name.oauth.sasl.enabled.mechanisms": "OAUTHBEARER",
      "listener.name.oauth.oauthbearer.sasl.jaas.config":
        'org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker" unsecuredValidatorAllowableClockSkewMs="60000";',
      "listener.name.oauth.oauthbearer.connections.max.reauth.ms": 3_600_000,
      "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
      "super.users": "User:ANONYMOUS;User:app;User:CN=kafka",
    },
  });
  const native = {
    clientId: "test",
    bootstrapBrokers: [server.address],
    connectTimeout: 60_000,
    timeout: 25_000,
    retries: 200,
    retryDelay: 200,
  };
  const admin = new Admin(native);
  const createTopic: Context["createTopic"] = async (topic, config) => {
    const configs = Object.entries(config).map(([name, value]) => ({ name, value }));
    await admin.createTopics({ topics: [topic], partitions: 1, replicas: 1, configs });
    await eventually("the topic has a leader", () => server.kcat(["-Q", "-m", "5", "-t", `${topic}:0:-1`]), {
      withinMs: 20_000,
    });
  };
  return { server, client: await connect(server.url, LONG_TIMEOUTS), admin, native, ports, tls, createTopic };
}
