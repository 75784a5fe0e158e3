/**
 * Runs a test cluster of member processes on random loopback ports. Its data is in a temporary folder that `stop()`
 * deletes.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eventually } from "./eventually.ts";
import { MemberProcess } from "./member-process.ts";
import { freePorts } from "./ports.ts";
import { ProxiedLinks } from "./proxied-links.ts";
import { engineFromEnvironment, type TargetName, targetFromEnvironment } from "./target.ts";

/** Startup usually takes two seconds, but much longer if all members restart while clients keep sending requests. */
const READY_WITHIN_MS = 30_000;

export interface ClusterOptions {
  /** The initial number of members. Default 3. */
  readonly size?: number;
  /** Additional flags for every member, such as `["--snapshot-count=1000"]`. */
  readonly flags?: readonly string[];
  /** Additional environment variables for the member processes. */
  readonly env?: Readonly<Record<string, string>>;
  /** The server implementation to run, such as Quorate or etcd. Default: `targetFromEnvironment()`. */
  readonly target?: TargetName;
  /** Quorate's consensus engine. Default: from the environment. */
  readonly engine?: string;
  /** Path of the `quorate` script. Default: the one in this checkout. */
  readonly bin?: string;
  /** Whether peer traffic goes through a proxy that can partition the members. Default false. */
  readonly proxied?: boolean;
}

export interface AddedMember {
  readonly name: string;
  /** The URL to pass to `member add`. */
  readonly peerUrl: string;
}

export class ClusterUnderTest {
  readonly target: TargetName;
  /** The consensus engine that the cluster was bootstrapped with, or null for the default. */
  readonly engine: string | null;
  readonly members: MemberProcess[] = [];
  /** Null unless the cluster was started with `proxied`. */
  readonly links: ProxiedLinks | null;
  readonly #folder: string;
  readonly #flags: readonly string[];
  readonly #env: Readonly<Record<string, string>>;
  readonly #token: string;
  readonly #bin: string | undefined;
  #plannedCount = 0;

  private constructor(options: ClusterOptions) {
    this.target = options.target ?? targetFromEnvironment();
    this.engine = options.engine ?? engineFromEnvironment();
    this.#flags = options.flags ?? [];
    this.#bin = options.bin;
    this.#env = options.env ?? {};
    this.#folder = mkdtempSync(join(tmpdir(), "quorate-test-"));
    this.#token = `test-${process.pid}-${Math.trunc(performance.now())}`;
    this.links = options.proxied === true ? new ProxiedLinks() : null;
  }

  /** Starts a new cluster and waits until every member knows the leader and serves requests. */
  static async start(options: ClusterOptions = {}): Promise<ClusterUnderTest> {
    const cluster = new ClusterUnderTest(options);
    try {
      const planned = await Promise.all(Array.from({ length: options.size ?? 3 }, () => cluster.#plan()));
      const initialCluster = planned.map(({ name, advertised }) => `${name}=${advertised}`).join(",");
      for (const plan of planned) cluster.members.push(cluster.#member(plan, initialCluster, "new"));
      for (const member of cluster.members) member.start();
      await cluster.ready();
    } catch (error) {
      await cluster.stop();
      throw new Error(`the ${cluster.target} cluster did not start`, { cause: error });
    }
    return cluster;
  }

  /** The members' client endpoints, as `host:port`. */
  get endpoints(): string[] {
    return this.members.map((member) => member.endpoint);
  }

  /** The member at `index`, counted from 0. */
  member(index: number): MemberProcess {
    const member = this.members[index];
    if (member === undefined) throw new Error(`there is no member ${index}, only ${this.members.length}`);
    return member;
  }

  /** Waits until all of `members` (default: all) know a leader and serve a linearizable read. */
  async ready(members: readonly MemberProcess[] = this.members, withinMs: number = READY_WITHIN_MS): Promise<void> {
    const ready = members.map((member) =>
      eventually(
        `${member.name} is ready`,
        async () => {
          if (!member.isRunning) throw new Error(`${member.name} is not running`);
          await member.client.get("ready?", {}, { timeoutMs: 1_000 });
        },
        { withinMs },
      ),
    );
    try {
      await Promise.all(ready);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      throw new Error(`${reason}\n${this.logs()}`, { cause: error });
    }
  }

  /** Waits until one of `members` reports itself as the leader, and returns it. */
  async leader(members: readonly MemberProcess[] = this.members, withinMs = 15_000): Promise<MemberProcess> {
    return eventually(
      "a member reports itself as the leader",
      async () => {
        const statuses = await Promise.allSettled(
          members
            .filter((member) => member.isRunning)
            .map(async (member) => ({ member, status: await member.client.status({ timeoutMs: 1_000 }) })),
        );
        const leading = statuses
          .filter((result) => result.status === "fulfilled")
          .map((result) => result.value)
          .filter(({ status }) => status.leader !== 0n && status.leader === status.header?.memberId)
          // A deposed leader that still considers itself the leader has a lower term.
          .sort((a, b) => Number(b.status.raftTerm - a.status.raftTerm));
        if (leading[0] === undefined) throw new Error("no member is the leader");
        return leading[0].member;
      },
      { withinMs },
    );
  }

  /** Returns all members except the given ones. */
  others(...without: readonly MemberProcess[]): MemberProcess[] {
    return this.members.filter((member) => !without.includes(member));
  }

  /** Allocates a name and a peer URL for a new member, and returns them with a function that starts the member. */
  async planMember(): Promise<AddedMember & { readonly start: () => MemberProcess }> {
    const plan = await this.#plan();
    return {
      name: plan.name,
      peerUrl: plan.advertised,
      /**
       * Starts the process with `--initial-cluster-state existing`. Call it after the cluster has accepted the member.
       */
      start: () => {
        const known = this.members.map((member) => `${member.name}=${member.settings.advertisePeerUrl}`);
        const member = this.#member(plan, [...known, `${plan.name}=${plan.advertised}`].join(","), "existing");
        this.members.push(member);
        member.start();
        return member;
      },
    };
  }

  /** Kills a member's process and removes it from `members`. Call it after the cluster has removed the member. */
  async forget(member: MemberProcess): Promise<void> {
    this.members.splice(this.members.indexOf(member), 1);
    await member.end("SIGKILL");
    member.client.close();
  }

  /** Kills all member processes and deletes their data. */
  async stop(): Promise<void> {
    for (const member of this.members) member.client.close();
    await Promise.all(this.members.map((member) => member.end("SIGKILL")));
    await this.links?.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** Returns the last log lines of each member. */
  logs(): string {
    return this.members.map(({ name, log }) => `--- ${name}\n${log.split("\n").slice(-12).join("\n")}`).join("\n");
  }

  async #plan(): Promise<Plan> {
    const name = `m${++this.#plannedCount}`;
    const [client, peer] = (await freePorts(2)) as [number, number];
    const listened = `http://127.0.0.1:${peer}`;
    const advertised = this.links === null ? listened : await this.links.addProxy(name, peer);
    return { name, clientUrl: `http://127.0.0.1:${client}`, listened, advertised };
  }

  #member(plan: Plan, initialCluster: string, state: "new" | "existing"): MemberProcess {
    const settings = {
      name: plan.name,
      dataDir: join(this.#folder, plan.name),
      listenClientUrl: plan.clientUrl,
      listenPeerUrl: plan.listened,
      advertisePeerUrl: plan.advertised,
      initialCluster,
      initialClusterState: state,
      token: this.#token,
      engine: this.engine,
      flags: this.#flags,
      bin: this.#bin,
    };
    const member = new MemberProcess(this.target, settings, this.#env);
    this.links?.register(member);
    return member;
  }
}

interface Plan {
  readonly name: string;
  readonly clientUrl: string;
  readonly listened: string;
  readonly advertised: string;
}
