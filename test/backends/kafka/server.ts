/** Runs real Kafka brokers in KRaft mode on loopback: one node, or a cluster of three. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../support/eventually.ts";
import { fromMaven, type Installable } from "../../support/install.ts";
import { freePort, freePorts } from "../../support/ports.ts";
import { output, type Program, provide } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";
import type { ControllerNetwork } from "./controller-network.ts";

const BROKER = fromMaven("Kafka", ["org.apache.kafka:kafka_2.13:4.4.0"]);
export const KCAT: Program = { name: "kcat", package: "kcat", probe: ["kcat", "-V"] };
/** The broker and kcat, with which `start()` checks that the broker is ready. */
export const KAFKA: Installable = {
  ...BROKER,
  advice: `apt-get install kcat; ${BROKER.advice}`,
  install: () => {
    provide(KCAT);
    provide(BROKER);
  },
};

const JAVA = [
  "-XX:TieredStopAtLevel=1",
  "-XX:+UseSerialGC",
  "-Xshare:auto",
  "-Xmx512m",
  "-cp",
  join(KAFKA.directory, "lib", "*"),
];

export interface Listener {
  readonly name: string;
  readonly protocol: "PLAINTEXT" | "SSL" | "SASL_PLAINTEXT" | "SASL_SSL";
  readonly port: number;
  /**
   * The port that the broker advertises instead of `port`, so that clients connect through a proxy in front of this
   * listener.
   */
  readonly advertisedPort?: number;
}

export interface KafkaSettings {
  /** Listeners in addition to the plaintext one at `url`. */
  readonly listeners?: readonly Listener[];
  readonly properties?: Readonly<Record<string, string | number>>;
  /** Keeps two defaults that double the suite's duration: a wait of 3 s for each new group, and 50 offset partitions. */
  readonly onDefaults?: boolean;
  /** Arguments for formatting the data directory. */
  readonly format?: readonly string[];
}

export class KafkaServer {
  readonly port: number;
  readonly #process = new ServerProcess({ name: "Kafka" });

  static async standalone(settings: KafkaSettings = {}): Promise<KafkaServer> {
    const server = new KafkaServer(0, await freePort(), await freePorts(1), settings);
    await server.start();
    return server;
  }

  static async cluster(network: ControllerNetwork): Promise<KafkaServer[]> {
    const controllers = await freePorts(3);
    const voters = await Promise.all(controllers.map((port, id) => network.add(id, port)));
    const servers = (await freePorts(3)).map((port, id) => new KafkaServer(id, port, controllers, {}, voters));
    await Promise.all(servers.map((server) => server.start()));
    return servers;
  }

  private constructor(
    id: number,
    port: number,
    controllers: readonly number[],
    settings: KafkaSettings,
    voters = controllers,
  ) {
    this.port = port;
    const listeners: Listener[] = [
      { name: "PLAINTEXT", protocol: "PLAINTEXT", port },
      { name: "CONTROLLER", protocol: "PLAINTEXT", port: controllers[id] ?? 0, advertisedPort: voters[id] ?? 0 },
      ...(settings.listeners ?? []),
    ];
    const properties = {
      "process.roles": "broker,controller",
      "node.id": id,
      "log.dirs": join(this.#process.folder, "data"),
      listeners: listeners.map((one) => `${one.name}://127.0.0.1:${one.port}`).join(),
      "advertised.listeners": listeners
        .map((one) => `${one.name}://127.0.0.1:${one.advertisedPort ?? one.port}`)
        .join(),
      "listener.security.protocol.map": listeners.map((one) => `${one.name}:${one.protocol}`).join(),
      "controller.listener.names": "CONTROLLER",
      "controller.quorum.voters": voters.map((one, voter) => `${voter}@127.0.0.1:${one}`).join(),
      // These settings concern only starting, replication and memory use.
      "initial.broker.registration.timeout.ms": 600_000,
      "offsets.topic.replication.factor": controllers.length,
      "transaction.state.log.replication.factor": 1,
      "transaction.state.log.min.isr": 1,
      "log.cleaner.dedupe.buffer.size": 4 * 2 ** 20,
      "log.index.size.max.bytes": 2 ** 20,
      "num.network.threads": 1,
      "num.io.threads": 2,
      ...(settings.onDefaults !== true && {
        "group.initial.rebalance.delay.ms": 0,
        "offsets.topic.num.partitions": controllers.length,
      }),
      ...settings.properties,
    };
    const lines = Object.entries(properties).map(([name, value]) => `${name}=${value}`);
    writeFileSync(join(this.#process.folder, "kafka.properties"), lines.join("\n"));
    const format = ["format", "-t", "cXVvcmF0ZS10ZXN0LTAwMQ", "-c", "kafka.properties", ...(settings.format ?? [])];
    this.#process.setUp("java", [...JAVA, "kafka.tools.StorageTool", ...format]);
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get url(): string {
    return `kafka://${this.address}`;
  }

  /** Starts the process with its existing data, and waits until the cluster lists it as a broker. */
  async start(): Promise<void> {
    this.#process.start("java", [...JAVA, "kafka.Kafka", "kafka.properties"]);
    const isListed = async (): Promise<void> => {
      const metadata = await this.kcat(["-L", "-m", "1"]).catch(String);
      if (!metadata.includes(` at ${this.address}`)) throw new Error(`${metadata}\n${this.#process.log}`);
    };
    try {
      await eventually("Kafka serves requests", isListed, { withinMs: 60_000, everyMs: 200 });
    } catch (error) {
      // A running broker would keep the test's process alive.
      await this.kill();
      throw error;
    }
  }

  kcat(args: readonly string[], input?: string): Promise<string> {
    // By default, kcat waits only 5 s for metadata.
    return output("kcat", ["-b", this.address, "-m", "60", ...args], {
      timeoutMs: 120_000,
      ...(input !== undefined && { input }),
    });
  }

  kill(): Promise<void> {
    return this.#process.kill();
  }

  remove(): Promise<void> {
    return this.#process.remove();
  }
}
