/** Starts the cluster and the chat's processes. */
import { flushCompileCache } from "node:module";
import { connect, type Quorate } from "quorate";
import { configureMembers } from "../../methods/support/cluster.ts";
import type { Demo } from "../../methods/support/demo.ts";
import { allReady, Supervised } from "../../methods/support/supervised.ts";
import { until } from "../../methods/support/until.ts";
import { ROOMS, roomsOf } from "../app/model.ts";

export class System {
  readonly q: Quorate;
  readonly cluster: readonly string[];
  /** Every process of the chat, including those that were stopped. */
  readonly started: Supervised[] = [];
  /** The processes that should own rooms, the oldest first. */
  readonly owners: Set<Supervised> = new Set();
  readonly #demo: Demo;

  static async start(demo: Demo): Promise<System> {
    // The other processes reuse what this one has compiled.
    flushCompileCache();
    const members = await configureMembers(demo, ["member-1", "member-2", "member-3"], "raft");
    await allReady(
      members.map((one) => new Supervised(demo, one.name, ["methods/processes/member", JSON.stringify(one)])),
    );
    const cluster = members.flatMap(({ listenClientUrls }) => listenClientUrls);
    const system = new System(demo, cluster, await connect(cluster, { connectTimeoutMs: 60_000 }));
    await allReady([system.add(), system.add(), system.add()]);
    await system.balanced();
    return system;
  }

  private constructor(demo: Demo, cluster: readonly string[], q: Quorate) {
    this.q = q;
    this.#demo = demo;
    this.cluster = cluster;
  }

  add(): Supervised {
    const name = `chat-${this.started.length + 1}`;
    const owner = new Supervised(this.#demo, name, ["rooms/harness/owner-process", name, ...this.cluster]);
    this.started.push(owner);
    this.owners.add(owner);
    return owner;
  }

  async stop(owner: Supervised): Promise<void> {
    await owner.stop();
    this.owners.delete(owner);
  }

  /** Returns each room with the name of its owner, for the page and the faults. Messages do not need it. */
  async rooms(): Promise<{ name: string; owner: string | null }[]> {
    const rooms = roomsOf(this.q);
    return await Promise.all(
      ROOMS.map(async (name) => ({ name, owner: (await rooms.ownerOf(name))?.value.split("/").at(-1) ?? null })),
    );
  }

  /** Waits until every process has its share of the rooms. */
  async balanced(): Promise<void> {
    await until("every process to own its share of the rooms", async () => {
      const rooms = await this.rooms();
      const shares = Array.from(this.owners, ({ name }) => rooms.filter(({ owner }) => owner === name).length);
      const total = shares.reduce((sum, share) => sum + share, 0);
      return total === ROOMS.length && Math.max(...shares) - Math.min(...shares) <= 1;
    });
  }
}
