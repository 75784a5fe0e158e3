/** Starts clusters on the loopback interface, with one process per member. */
import type { ChildProcess } from "node:child_process";
import { randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import type { MemberOptions } from "quorate";
import type { Demo } from "./demo.ts";

export interface Member {
  readonly name: string;
  readonly url: string;
  process: ChildProcess;
  /** Starts a killed member again, on its data directory. */
  restart(): Promise<void>;
}

/** Starts a cluster of one member. */
export async function startStore(demo: Demo): Promise<Member> {
  return (await startMembers(demo, ["a"], "raft"))[0] as Member;
}

export async function startCluster(demo: Demo, engine: string = "raft"): Promise<[Member, Member, Member]> {
  return (await startMembers(demo, ["a", "b", "c"], engine)) as [Member, Member, Member];
}

export async function startMembers(
  demo: Demo,
  names: readonly string[],
  engine: string,
  priorities: Readonly<Record<string, number>> = {},
): Promise<Member[]> {
  return await Promise.all(
    (await configureMembers(demo, names, engine, priorities)).map(async (options) => {
      const {
        name,
        listenClientUrls: [url = ""],
      } = options;
      const start = (): Promise<ChildProcess> => demo.start("member", JSON.stringify(options));
      const member: Member = {
        name,
        url,
        process: await start(),
        restart: async () => {
          member.process = await start();
        },
      };
      return member;
    }),
  );
}

/** Chooses the ports and data directories of a new cluster. */
export async function configureMembers(
  demo: Demo,
  names: readonly string[],
  engine: string,
  priorities: Readonly<Record<string, number>> = {},
): Promise<MemberOptions[]> {
  const initialCluster = await Promise.all(names.map(async (name) => ({ name, peerUrls: [await freeUrl()] })));
  const token = randomUUID().slice(0, 8);
  return await Promise.all(
    initialCluster.map(async ({ name, peerUrls }): Promise<MemberOptions> => {
      const url = await freeUrl();
      return {
        name,
        engine,
        priority: priorities[name] ?? 0,
        dataDir: join(demo.directory, `${token}-${name}`),
        listenClientUrls: [url],
        advertiseClientUrls: [url],
        listenPeerUrls: peerUrls,
        initialAdvertisePeerUrls: peerUrls,
        initialCluster,
        initialClusterState: "new",
        initialClusterToken: token,
      };
    }),
  );
}

/**
 * Reserves a port below the ephemeral range, so that no outgoing connection takes it while its server is down. This
 * process keeps listening 1,000 ports higher, which tells other demonstrations that the port is taken.
 */
export async function freeUrl(): Promise<string> {
  let cause: unknown;
  for (let attempt = 0; attempt < 100; attempt++) {
    // fetch() refuses port 10080.
    const port = randomInt(10_100, 11_000);
    try {
      await once(
        createServer()
          .listen(port + 1_000, "127.0.0.1")
          .unref(),
        "listening",
      );
      await using probe = createServer().listen(port, "127.0.0.1");
      await once(probe, "listening");
      return `http://127.0.0.1:${port}`;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error("cannot listen on 127.0.0.1: free some ports from 10100 to 11999", { cause });
}
