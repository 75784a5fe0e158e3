/** Runs a real Redis Cluster or a real Sentinel group on loopback. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { RedisServer } from "./server.ts";

/** Waits until the output of a command matches. */
export function untilOutput(server: RedisServer, command: string, pattern: RegExp): Promise<void> {
  const check = async (): Promise<void> => assert.match(await server.cli(...command.split(" ")), pattern);
  return eventually(`${command} on ${server.address}`, check, { withinMs: 20_000, everyMs: 100 });
}

/** A slot that is being migrated to another node. */
export interface Migration {
  moveKeys(count?: number): Promise<void>;
  finish(): Promise<void>;
}

export class RedisCluster implements AsyncDisposable {
  readonly nodes: RedisServer[] = [];
  readonly #owners: RedisServer[] = [];

  static async start(size: number): Promise<RedisCluster> {
    const cluster = new RedisCluster();
    for (let index = 1; index <= size; index++) await cluster.#join(Math.floor((16_384 * index) / size));
    await cluster.#ready();
    return cluster;
  }

  get url(): string {
    return `redis+cluster://${this.nodes.map((node) => node.address).join(",")}`;
  }

  /** Adds a primary without slots. */
  async addNode(): Promise<RedisServer> {
    const node = await this.#join(0);
    await this.#ready();
    return node;
  }

  async locate(key: string): Promise<{ slot: string; owner: RedisServer }> {
    const slot = await this.nodes[0]?.cli("CLUSTER", "KEYSLOT", key);
    const owner = this.#owners[Number(slot)];
    assert.ok(slot !== undefined && owner !== undefined);
    return { slot, owner };
  }

  /** Starts to migrate the slot of `key`, with the steps of `redis-cli --cluster reshard`. */
  async migrate(key: string, to?: RedisServer): Promise<Migration> {
    const { slot, owner } = await this.locate(key);
    const target = to ?? this.nodes.find((node) => node !== owner);
    assert.ok(target);
    const targetId = await target.cli("CLUSTER", "MYID");
    await target.cli("CLUSTER", "SETSLOT", slot, "IMPORTING", await owner.cli("CLUSTER", "MYID"));
    await owner.cli("CLUSTER", "SETSLOT", slot, "MIGRATING", targetId);
    const moveKeys = async (count = 1_000): Promise<void> => {
      const keys = JSON.parse(await owner.cli("--json", "CLUSTER", "GETKEYSINSLOT", slot, String(count))) as string[];
      for (const one of keys) await owner.cli("MIGRATE", "127.0.0.1", String(target.port), one, "0", "60000");
    };
    const finish = async (): Promise<void> => {
      await moveKeys();
      for (const node of new Set([target, owner, ...this.nodes])) {
        await node.cli("CLUSTER", "SETSLOT", slot, "NODE", targetId);
      }
      this.#owners[Number(slot)] = target;
    };
    return { moveKeys, finish };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  /** Starts a node that takes the unassigned slots below `end`. */
  async #join(end: number): Promise<RedisServer> {
    const bus = String(await freePort());
    const node = await RedisServer.start({
      config: ["cluster-enabled yes", `cluster-port ${bus}`, "cluster-allow-replica-migration no"],
    });
    await node.cli("CLUSTER", "SET-CONFIG-EPOCH", String(end === 0 ? 0 : this.nodes.length + 1));
    if (end > 0) await node.cli("CLUSTER", "ADDSLOTSRANGE", String(this.#owners.length), String(end - 1));
    while (this.#owners.length < end) this.#owners.push(node);
    for (const other of this.nodes) await other.cli("CLUSTER", "MEET", "127.0.0.1", String(node.port), bus);
    this.nodes.push(node);
    return node;
  }

  async #ready(): Promise<void> {
    for (const node of this.nodes) {
      await untilOutput(node, "CLUSTER INFO", /cluster_state:ok/);
      await untilOutput(node, "CLUSTER NODES", new RegExp(`(?:.*(?:master|slave).*\n?){${this.nodes.length}}`));
    }
  }
}

export interface SentinelGroup extends AsyncDisposable {
  readonly url: string;
  /** The initial primary. `primary` and `replica` are not swapped after a failover. */
  readonly primary: RedisServer;
  readonly replica: RedisServer;
  readonly sentinel: RedisServer;
  /**
   * Promotes the replica. Sentinel's failure timeout is 10 minutes here, so a stall does not cause a failover by
   * itself.
   */
  failOver(): Promise<void>;
}

/** Starts a primary named `main`, a replica and a sentinel. */
export async function startSentinelGroup(): Promise<SentinelGroup> {
  const primary = await RedisServer.start();
  const replica = await RedisServer.start({ config: [`replicaof 127.0.0.1 ${primary.port}`] });
  await untilOutput(replica, "INFO replication", /master_link_status:up/);
  const sentinel = await RedisServer.start({
    sentinel: true,
    config: [`sentinel monitor main 127.0.0.1 ${primary.port} 1`, "sentinel down-after-milliseconds main 600000"],
  });
  await untilOutput(sentinel, "SENTINEL REPLICAS main", /master-link-status\nok/);
  return {
    url: `redis+sentinel://${sentinel.address}/main`,
    primary,
    replica,
    sentinel,
    async failOver() {
      await untilOutput(sentinel, "SENTINEL FAILOVER main", /OK/);
      await untilOutput(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME main", new RegExp(`\n${replica.port}$`));
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([primary, replica, sentinel].map((server) => server.stop()));
    },
  };
}
