/** Members of the latest release and of the current code work in one cluster, whichever of them is the leader. */
import assert from "node:assert/strict";
import { type TestContext } from "node:test";
import * as current from "../../src/index.ts";
import { eventually } from "../support/eventually.ts";
import { Load } from "./load.ts";
import { CURRENT, checkOut, importLatest, LATEST } from "./releases.ts";
import { Server } from "./server.ts";

const SNAPSHOT_COUNT = 10;
const LIGHT_STEPS = 3;
export const COMMAND = ["bin", "src", "package.json"];

interface Status {
  readonly header: { readonly member_id: string; readonly revision: string };
  readonly leader: string;
  readonly raftTerm: string;
}

const status = (server: Server): Promise<Status> => server.post("maintenance/status");
const retry = <T>(description: string, attempt: () => Promise<T>): Promise<T> =>
  eventually(description, attempt, { withinMs: 30_000, everyMs: 200 });

export class MixedCluster {
  readonly servers: readonly [Server, Server, Server];
  readonly #flags: readonly string[];
  #writes = 0;

  private constructor(servers: readonly [Server, Server, Server], engine: string, snapshotCount: number) {
    this.servers = servers;
    this.#flags = [
      `--engine=${engine}`,
      `--initial-cluster=${servers.map(({ peerUrl }, index) => `m${index}=${peerUrl}`).join(",")}`,
      `--snapshot-count=${snapshotCount}`,
      "--snapshot-catchup-entries=1",
    ];
  }

  static async create(t: TestContext, engine: string, snapshotCount = SNAPSHOT_COUNT): Promise<MixedCluster> {
    const servers = await Promise.all([Server.create(), Server.create(), Server.create()]);
    t.after(() => Promise.all(servers.map((server) => server.kill())));
    return new MixedCluster(servers, engine, snapshotCount);
  }

  start(server: Server, checkout: string): Promise<void> {
    return server.start(checkout, [`--name=m${this.servers.indexOf(server)}`, ...this.#flags]);
  }

  /** Restarts a member after enough writes that it needs a snapshot from the other two. */
  async restartFromSnapshot(server: Server, checkout: string, via: Server): Promise<void> {
    // Snapshots are written in the background, so the leader may still have the entries at first.
    await retry("the member installs a snapshot", async () => {
      await server.kill();
      for (let i = 0; i < 5 * SNAPSHOT_COUNT; i++) await this.#write(via);
      await this.start(server, checkout);
      assert.match(await server.metrics(), /^quorate_snapshots_installed_total [1-9]/m);
    });
  }

  /** Asserts that every member serves writes, linearizable reads and lease renewals within one term of `leader`. */
  async assertWorksUnder(leader: Server): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { raftTerm } = await this.#elect(leader);
      for (const server of this.servers) {
        await this.#write(server);
        const all = { key: btoa("key/"), range_end: btoa("key0"), count_only: true };
        const { count } = await retry("a read", () => server.post<{ count: string }>("kv/range", all));
        assert.equal(Number(count), this.#writes);
        await using q = await current.connect(server.url, { connectTimeoutMs: 60_000 });
        const { id } = await retry("a lease grant", () => q.store.grantLease(600));
        assert.equal((await retry("a renewal", () => q.store.keepLeaseAlive(id))).ttlSeconds, 600);
      }
      if ((await status(leader)).raftTerm === raftTerm) break;
      assert.ok(attempt < 5, "the term changed during each of the attempts, so the leader never kept its leadership");
    }
    const { revision } = (await status(leader)).header;
    const hashOf = (server: Server): Promise<{ hash: number }> => server.post("maintenance/hashkv", { revision });
    const hashes = await retry("all members reach the revision", () => Promise.all(this.servers.map(hashOf)));
    assert.equal(new Set(hashes.map(({ hash }) => hash)).size, 1);
  }

  async #write(server: Server): Promise<void> {
    const key = btoa(`key/${this.#writes++}`);
    await retry("a write", () => server.post("kv/put", { key, value: key }));
  }

  #elect(leader: Server): Promise<Status> {
    return retry("leadership is transferred", async () => {
      const targetID = (await status(leader)).header.member_id;
      // Only the current leader accepts the request, so send it to every member.
      await Promise.any(this.servers.map((server) => server.post("maintenance/transfer-leadership", { targetID })));
      const after = await status(leader);
      assert.equal(after.leader, targetID);
      return after;
    });
  }
}

/** A light load has shorter phases, and pauses while a member starts. */
export async function upgradeUnderLoad(t: TestContext, engine: string, { isLight = false } = {}): Promise<void> {
  const released = checkOut(LATEST, COMMAND);
  const cluster = await MixedCluster.create(t, engine, 200);
  await Promise.all(cluster.servers.map((server) => cluster.start(server, released)));
  const urls = cluster.servers.map(({ url }) => url);
  const old = await importLatest(".");
  const versions = [old, current];
  await using load = await Load.start(versions, urls, isLight ? LIGHT_STEPS : undefined);
  await load.progress();
  for (const [index, server] of cluster.servers.entries()) {
    await server.kill(index === 1 ? "SIGKILL" : "SIGTERM");
    await load.progress();
    const started = cluster.start(server, CURRENT);
    await (isLight ? load.pauseUntil(started) : started);
    await load.progress();
  }
  await load.stopAndVerify();
  await cluster.assertWorksUnder(cluster.servers[0]);
}
