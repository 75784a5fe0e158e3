import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Quorate } from "../../src/client/api/quorate.ts";
import { start } from "../../src/client/api/start.ts";
import type { Store } from "../../src/client/connection/store.ts";
import { eventually } from "../../test/support/eventually.ts";
import { MemberClient } from "../../test/support/member-client.ts";
import { MemberProcess } from "../../test/support/member-process.ts";
import { freePorts } from "../../test/support/ports.ts";
import { clientOf } from "./quorate-subject.ts";
import { type Subject, TTL_SECONDS } from "./subject.ts";

const EMBEDDED = "own";
const READY_WITHIN_MS = 60_000;

/** A three-member cluster whose leader is embedded in this process. The other two members are separate processes. */
export class EmbeddedLeaderCluster {
  readonly #folder: string;
  readonly #others: readonly MemberProcess[];
  readonly #embeddedClient: MemberClient;
  readonly #q: Quorate;

  private constructor(folder: string, others: readonly MemberProcess[], embeddedClient: MemberClient, q: Quorate) {
    this.#folder = folder;
    this.#others = others;
    this.#embeddedClient = embeddedClient;
    this.#q = q;
  }

  static async start(): Promise<EmbeddedLeaderCluster> {
    const folder = mkdtempSync(join(tmpdir(), "quorate-embedded-"));
    const token = `embedded-${process.pid}`;
    const members: { readonly name: string; readonly clientUrl: string; readonly peerUrl: string }[] = [];
    for (const name of [EMBEDDED, "m2", "m3"]) {
      const [client, peer] = (await freePorts(2)) as [number, number];
      members.push({ name, clientUrl: `http://127.0.0.1:${client}`, peerUrl: `http://127.0.0.1:${peer}` });
    }
    const others = members.slice(1).map(
      ({ name, clientUrl, peerUrl }) =>
        new MemberProcess("quorate", {
          name,
          dataDir: join(folder, name),
          listenClientUrl: clientUrl,
          listenPeerUrl: peerUrl,
          advertisePeerUrl: peerUrl,
          initialCluster: members.map((member) => `${member.name}=${member.peerUrl}`).join(","),
          initialClusterState: "new",
          token,
          engine: null,
          flags: [],
        }),
    );
    for (const other of others) other.start();
    const clientUrl = members[0]?.clientUrl ?? "";
    const q = await start({
      name: EMBEDDED,
      dataDir: join(folder, EMBEDDED),
      listenClientUrls: [clientUrl],
      initialCluster: members.map(({ name, peerUrl }) => ({ name, peerUrls: [peerUrl] })),
      initialClusterToken: token,
    });
    const cluster = new EmbeddedLeaderCluster(folder, others, new MemberClient(new URL(clientUrl).host), q);
    await cluster.#moveLeadershipToEmbedded();
    return cluster;
  }

  subject(): Subject {
    const store = withoutClose(this.#q.store);
    return {
      name: "Quorate embedded",
      client: async () => clientOf(new Quorate(store, { sessionTtlMs: 1_000 * TTL_SECONDS })),
    };
  }

  async stop(): Promise<void> {
    this.#embeddedClient.close();
    for (const { client } of this.#others) client.close();
    await this.#q.close();
    await Promise.all(this.#others.map((other) => other.end("SIGKILL")));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** Restarts the leader with SIGTERM, which makes it transfer leadership, until the embedded member is the leader. */
  async #moveLeadershipToEmbedded(): Promise<void> {
    for (;;) {
      const leader = await eventually("a leader is elected", () => this.#leader(), { withinMs: READY_WITHIN_MS });
      if (leader === EMBEDDED) return;
      await leader.end("SIGTERM");
      await eventually("another leader is elected", () => this.#leader(), { withinMs: READY_WITHIN_MS });
      leader.start();
      await eventually("the former leader serves reads again", () => leader.client.get("ready?"), {
        withinMs: READY_WITHIN_MS,
      });
    }
  }

  async #leader(): Promise<MemberProcess | typeof EMBEDDED> {
    const isLeader = async (client: MemberClient): Promise<boolean> => {
      const { leader, header } = await client.status();
      return leader !== 0n && leader === header?.memberId;
    };
    if (await isLeader(this.#embeddedClient)) return EMBEDDED;
    for (const other of this.#others) if (other.isRunning && (await isLeader(other.client))) return other;
    throw new Error("there is no leader");
  }
}

/** Wraps a store so that `close()` does nothing, which lets several clients share it. */
function withoutClose(store: Store): Store {
  return new Proxy(store, {
    get: (target, name) => {
      if (name === "close") return () => Promise.resolve();
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
