/**
 * Tests listeners on 0.0.0.0. The file reruns itself in a network namespace that has only loopback, so no port is
 * exposed.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect as dial } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { serveDashboard } from "../../src/dashboard/server/server.ts";
import { connect, serveDns } from "../../src/index.ts";
import { startMember } from "../../src/server/member/member.ts";
import type { MemberOptions } from "../../src/server/member/member-options.ts";
import { temporaryDirectory } from "../../src/server/member/testing/users.ts";
import { eventually } from "../support/eventually.ts";

const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000 };

function isolated(...command: string[]): { status: number | null; stdout: string; stderr: string } {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const script = 'ip link set lo up && exec "$@"';
  return spawnSync("unshare", ["-rn", "sh", "-c", script, "-", ...command], { encoding: "utf8", env });
}

async function assertDualStack(...ports: number[]): Promise<void> {
  for (const port of ports) {
    for (const host of ["127.0.0.1", "::1"]) {
      const socket = dial(port, host);
      await assert.doesNotReject(once(socket, "connect"));
      socket.destroy();
    }
  }
}

async function serve(t: TestContext, options: Partial<MemberOptions>): Promise<() => Promise<void>> {
  const peerUrls = ["http://127.0.0.1:2380"];
  const member = await startMember({
    name: "m",
    dataDir: join(temporaryDirectory(t), "data"),
    listenClientUrls: ["http://0.0.0.0:2379"],
    advertiseClientUrls: ["http://127.0.0.1:2379"],
    listenPeerUrls: ["http://0.0.0.0:2380"],
    initialAdvertisePeerUrls: peerUrls,
    initialCluster: [{ name: "m", peerUrls }],
    initialClusterState: "new",
    initialClusterToken: "wildcard",
    ...options,
  });
  return () => member.stop({ handOver: false });
}

if (process.argv[2] !== "isolated") {
  const skip = isolated("grep", "-q", "lo", "/proc/net/if_inet6").status !== 0 && "needs unshare, ip and IPv6";
  test("every listener on 0.0.0.0 also accepts IPv6", { skip }, () => {
    const { status, stdout, stderr } = isolated(process.execPath, import.meta.filename, "isolated");
    assert.equal(status, 0, stdout + stderr);
  });

  const IPV6_ONLY = ["sh", "-c", 'echo 1 > /proc/sys/net/ipv6/bindv6only && exec "$@"', "-"];
  const cannotSet = skip || (isolated(...IPV6_ONLY, "true").status !== 0 && "needs a writable /proc/sys");
  test("listeners still accept IPv4 where IPv6 sockets default to IPv6 only", { skip: cannotSet }, () => {
    const { status, stdout, stderr } = isolated(...IPV6_ONLY, process.execPath, import.meta.filename, "isolated");
    assert.equal(status, 0, stdout + stderr);
  });
} else {
  test("a member, the dashboard and the DNS server accept both IPv4 and IPv6 on 0.0.0.0", async (t) => {
    const auditLog = join(temporaryDirectory(t), "audit.log");
    const stop = await serve(t, {
      auditLog,
      listenClientHttpUrls: ["http://0.0.0.0:2381"],
      listenMetricsUrls: ["http://0.0.0.0:2382"],
    });
    try {
      await using q = await connect("127.0.0.1:2379", PATIENT);
      await using dns = await serveDns(q.services, { host: "0.0.0.0", port: 8600 });
      const dashboard = await serveDashboard({ host: "0.0.0.0", port: 8237 }, { client: q });
      t.after(() => dashboard.close());
      await assertDualStack(2379, 2380, 2381, 2382, 8237, dns.address.port);
      assert.equal(dashboard.url, "http://127.0.0.1:8237/");
      for (const server of ["127.0.0.1:8600", "[::1]:8600"]) {
        const resolver = new Resolver();
        resolver.setServers([server]);
        const lookUp = (): Promise<void> => assert.rejects(resolver.resolve4("no.service.quorate"), /ENOTFOUND/);
        await eventually("the DNS server responds over UDP", lookUp, { withinMs: 60_000 });
      }
    } finally {
      await stop();
    }
    assert.match(readFileSync(auditLog, "utf8"), /"source":"127\.0\.0\.1:/);
  });

  test("listeners on 0.0.0.0 and on an IPv6 address can share a port, whichever is listed first", async (t) => {
    const stop = await serve(t, {
      listenClientUrls: ["http://0.0.0.0:2379", "http://[::1]:2379"],
      listenPeerUrls: ["http://[::1]:2380", "http://0.0.0.0:2380"],
    });
    try {
      await assertDualStack(2379, 2380);
    } finally {
      await stop();
    }
  });
}
