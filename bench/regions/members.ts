/** Starts five members in three regions, of which eu is preferred, and then us. */
import type { ChildProcess } from "node:child_process";
import { join } from "node:path";
import { type Demo, root } from "../../examples/methods/support/demo.ts";
import { freePorts } from "../../test/support/ports.ts";
import { gatewayOf, type Region, type Wan } from "./wan.ts";

const PLACEMENT: readonly (readonly [name: string, region: Region, priority: number])[] = [
  ["eu1", "eu", 100],
  ["eu2", "eu", 90],
  ["us1", "us", 50],
  ["us2", "us", 50],
  ["asia1", "asia", 0],
];

export interface Member {
  readonly region: Region;
  readonly port: number;
  readonly process: ChildProcess;
}

export async function startMembers(demo: Demo, wan: Wan, engine: string): Promise<Member[]> {
  const peerPorts = await freePorts(PLACEMENT.length);
  const cluster = PLACEMENT.map(([name], at) => `${name}=http://peer.test:${peerPorts[at]}`);
  const members: Member[] = [];
  for (const [at, [name, region, priority]] of PLACEMENT.entries()) {
    const [port = 0] = await freePorts(1);
    const peerPort = peerPorts[at] ?? 0;
    await wan.expose(port, region);
    await wan.expose(peerPort, region);
    const args = [
      `--import=${new URL("resolver.ts", import.meta.url).href}`,
      join(root, "bin/quorate"),
      "serve",
      `--name=${name}`,
      `--engine=${engine}`,
      `--priority=${priority}`,
      `--data-dir=${join(demo.directory, name)}`,
      `--listen-client-urls=http://127.0.0.1:${port}`,
      `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
      `--initial-advertise-peer-urls=http://peer.test:${peerPort}`,
      `--initial-cluster=${cluster.join()}`,
    ];
    members.push({ region, port, process: demo.spawn(process.execPath, args, { GATEWAY: gatewayOf(region) }) });
  }
  return members;
}
