/** Runs RabbitMQ nodes on loopback. Each cluster has its own Erlang port mapper (epmd). */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "amqplib";
import { eventually } from "../../support/eventually.ts";
import { fromConda, type Installable } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { ServerProcess } from "../../support/server-process.ts";

export const RABBITMQ: Installable = fromConda("RabbitMQ", ["rabbitmq-server=4.2.5"]);

const BIN = join(RABBITMQ.directory, "bin");
const SBIN = join(RABBITMQ.directory, "lib/rabbitmq/sbin");
const ERL_CALL = join(RABBITMQ.directory, "lib/erlang/bin/erl_call");
const NO_BUSY_WAITING = "+sbwt none +sbwtdcpu none +sbwtdio none";

export class RabbitServer implements AsyncDisposable {
  readonly port: number;
  readonly url: string;
  readonly #process: ServerProcess;
  readonly #epmd: ServerProcess;
  readonly #variables: readonly string[];

  /** @param config lines of rabbitmq.conf */
  static async start(config: readonly string[] = []): Promise<RabbitServer> {
    return (await RabbitServer.cluster(1, config))[0] as RabbitServer;
  }

  static async cluster(size: number, config: readonly string[] = []): Promise<RabbitServer[]> {
    const epmd = new ServerProcess({ name: "epmd" });
    const epmdPort = await freePort();
    epmd.start(join(BIN, "epmd"), ["-address", "127.0.0.1", "-port", String(epmdPort)]);
    writeFileSync(join(epmd.folder, ".erlang.cookie"), randomUUID(), { mode: 0o600 });
    const names = Array.from({ length: size }, (_, index) => `node${index}@localhost`);
    const peers = names.map((name, index) => `cluster_formation.classic_config.nodes.${index + 1} = ${name}`);
    // By default, a node whose peers need more than 30 s to boot forms a cluster of its own.
    peers.push("cluster_formation.discovery_retry_limit = 240");
    const nodes: RabbitServer[] = [];
    for (const name of names) {
      const variables = [
        `ERL_EPMD_PORT=${epmdPort}`,
        `RABBITMQ_NODENAME=${name}`,
        `RABBITMQ_DIST_PORT=${await freePort()}`,
      ];
      nodes.push(new RabbitServer(await freePort(), epmd, variables, size > 1 ? [...config, ...peers] : config));
    }
    try {
      await Promise.all(nodes.map((node) => node.start()));
    } catch (error) {
      await Promise.all(nodes.map((node) => node.stop()));
      throw error;
    }
    return nodes;
  }

  private constructor(port: number, epmd: ServerProcess, variables: readonly string[], config: readonly string[]) {
    this.port = port;
    this.url = `amqp://127.0.0.1:${port}`;
    this.#epmd = epmd;
    this.#process = new ServerProcess({ name: "RabbitMQ" });
    const { folder } = this.#process;
    const listeners = [`listeners.tcp.1 = 127.0.0.1:${port}`, "distribution.listener.interface = 127.0.0.1"];
    writeFileSync(join(folder, "rabbitmq.conf"), [...listeners, ...config, ""].join("\n"));
    this.#variables = [
      ...variables,
      `PATH=${SBIN}:${BIN}:${process.env["PATH"]}`,
      `HOME=${epmd.folder}`,
      "ERL_EPMD_ADDRESS=127.0.0.1",
      `ERL_FLAGS=${NO_BUSY_WAITING} -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}`,
      `RABBITMQ_CONFIG_FILE=${folder}/rabbitmq.conf`,
      `RABBITMQ_MNESIA_BASE=${folder}/data`,
      `RABBITMQ_LOG_BASE=${folder}`,
      `RABBITMQ_ENABLED_PLUGINS_FILE=${folder}/plugins`,
      // Makes the script exec the Erlang VM, so that kill() waits for the VM itself.
      "RUNNING_UNDER_SYSTEMD=true",
    ];
  }

  async start(): Promise<void> {
    this.#process.start("env", [...this.#variables, "rabbitmq-server"]);
    const probe = async (): Promise<void> => {
      if (this.#process.isRunning) await (await connect(this.url)).on("error", () => undefined).close();
    };
    await eventually("RabbitMQ accepts connections", probe, { withinMs: 60_000, everyMs: 200 });
    if (!this.#process.isRunning) throw new Error(`RabbitMQ exited:\n${this.#process.log}`);
  }

  /**
   * Evaluates an Erlang expression on the node. Uses `erl_call`, because `rabbitmqctl` would start an Erlang VM for
   * each call.
   */
  async evaluate(expression: string): Promise<string> {
    const script = 'echo "$1." | "$0" -address "127.0.0.1:$RABBITMQ_DIST_PORT" -R -e';
    const { stdout } = await promisify(execFile)("env", [...this.#variables, "sh", "-c", script, ERL_CALL, expression]);
    const value = /^\{ok, (.*)\}\s*$/s.exec(stdout)?.[1];
    if (value === undefined) throw new Error(`${expression} failed: ${stdout}`);
    return value;
  }

  /** Cuts the node off from its peers, by giving it a wrong cookie for them, or ends that. Clients still reach it. */
  async isolate(isIsolated: boolean): Promise<void> {
    const change = isIsolated
      ? "erlang:set_cookie(N, wrong), erlang:disconnect_node(N)"
      : "erlang:set_cookie(N, erlang:get_cookie()), net_adm:ping(N)";
    await this.evaluate(`[{${change}} || N <- [node0@localhost, node1@localhost, node2@localhost], N =/= node()]`);
  }

  kill(): Promise<void> {
    return this.#process.kill();
  }

  async restart(): Promise<void> {
    // Flush to disk before the kill. RabbitMQ saves its registry of queue replicas lazily, and would otherwise forget a
    // queue that was declared just before.
    await this.evaluate("[dets:sync(Table) || Table <- dets:all()]");
    await this.kill();
    await this.start();
  }

  /** Stops the node and the port mapper of its cluster. */
  async stop(): Promise<void> {
    await this.#process.remove();
    await this.#epmd.remove();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
