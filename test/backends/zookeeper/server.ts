/** Runs real ZooKeeper servers on loopback: one standalone server, or an ensemble. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { eventually } from "../../support/eventually.ts";
import { fromMaven, type Installable } from "../../support/install.ts";
import { freePort, freePorts } from "../../support/ports.ts";
import { ServerProcess } from "../../support/server-process.ts";

export const ZOOKEEPER: Installable = fromMaven("ZooKeeper and Curator", [
  "org.apache.zookeeper:zookeeper:3.9.6",
  "org.apache.curator:curator-recipes:5.9.0",
  "org.slf4j:slf4j-simple:2.0.20",
  // The server needs these two dependencies, but its POM marks them as provided.
  "io.dropwizard.metrics:metrics-core:4.1.12.1",
  "org.xerial.snappy:snappy-java:1.1.10.5",
]);

export const JAVA_OPTIONS: readonly string[] = [
  "-XX:TieredStopAtLevel=1",
  "-XX:+UseSerialGC",
  "-Xshare:auto",
  "-Xmx256m",
  "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
  "-cp",
  join(ZOOKEEPER.directory, "lib", "*"),
];

/** Options for clients that must not time out on a loaded machine. By default, servers grant at most this TTL. */
export const LONG_TIMEOUTS = { sessionTtlMs: 40_000, connectTimeoutMs: 60_000 };

/** The values of ZooKeeper's sample configuration, on loopback and with small log files. */
const SETTINGS = [
  "tickTime=2000",
  "initLimit=10",
  "syncLimit=5",
  "clientPortAddress=127.0.0.1",
  "admin.enableServer=false",
  "preAllocSize=1024",
];

export class ZooKeeperServer {
  readonly port: number;
  readonly #process = new ServerProcess({ name: "ZooKeeper" });

  /** @param settings additional lines of `zoo.cfg` */
  static async standalone(...settings: readonly string[]): Promise<ZooKeeperServer> {
    const server = new ZooKeeperServer(await freePort(), 1, settings);
    await server.start();
    return server;
  }

  /** Starts three servers and waits until they have a leader. */
  static async ensemble(): Promise<ZooKeeperServer[]> {
    const peers = await Promise.all(
      [1, 2, 3].map(async (id) => `server.${id}=127.0.0.1:${await freePort()}:${await freePort()}`),
    );
    const servers = (await freePorts(3)).map((port, index) => new ZooKeeperServer(port, index + 1, peers));
    await Promise.all(servers.map((server) => server.start()));
    return servers;
  }

  private constructor(port: number, id: number, settings: readonly string[]) {
    this.port = port;
    const { folder } = this.#process;
    const lines = [...SETTINGS, `dataDir=${folder}`, `clientPort=${port}`, ...settings];
    writeFileSync(join(folder, "zoo.cfg"), lines.join("\n"));
    writeFileSync(join(folder, "myid"), String(id));
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get url(): string {
    return `zookeeper://${this.address}`;
  }

  /** Starts the process with its existing data, and waits until it serves requests. */
  async start(): Promise<void> {
    this.#process.start("java", [...JAVA_OPTIONS, "org.apache.zookeeper.server.quorum.QuorumPeerMain", "./zoo.cfg"]);
    await eventually("ZooKeeper serves requests", () => this.mode(), { withinMs: 30_000, everyMs: 100 });
  }

  /** Returns `standalone`, `leader` or `follower`. Throws if the server is not serving. */
  async mode(): Promise<string> {
    const socket = connect({ host: "127.0.0.1", port: this.port, signal: AbortSignal.timeout(5_000) });
    socket.write("srvr");
    const status = await text(socket).catch(String);
    return /^Mode: (\w+)/m.exec(status)?.[1] ?? assert.fail(`${status}\n${this.#process.log}`);
  }

  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    process.kill(this.#process.pid ?? assert.fail("ZooKeeper is not running"), signal);
  }

  kill(): Promise<void> {
    return this.#process.kill();
  }

  remove(): Promise<void> {
    return this.#process.remove();
  }
}
