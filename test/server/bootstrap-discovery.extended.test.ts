/** Tests bootstrapping a cluster from DNS SRV records and from a discovery service. */
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import dns from "node:dns/promises";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import packet from "dns-packet";
import { parseCommandLine } from "../../src/cli/serve/command-line.ts";
import { configure } from "../../src/cli/serve/configure.ts";
import { connect } from "../../src/index.ts";
import { startMember } from "../../src/server/member/member.ts";
import type { MemberOptions } from "../../src/server/member/member-options.ts";
import { RunningCommand } from "../cli/command.ts";
import { freePorts, freeUrl } from "../support/ports.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-discovery-"));
after(() => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));

async function memberFlags(name: string, peer?: string): Promise<string[]> {
  return [
    `--name=${name}`,
    `--data-dir=${mkdtempSync(join(root, name))}`,
    `--listen-client-urls=${await freeUrl()}`,
    `--listen-peer-urls=${peer ?? (await freeUrl())}`,
  ];
}

async function discovered(args: readonly string[]): Promise<MemberOptions> {
  const { config, problems, discover } = await configure(parseCommandLine(args), {});
  assert.deepEqual(problems, []);
  const { logLevel: _level, logFormat: _format, hasDefaultQuota: _quota, ...options } = config;
  return { ...options, ...(await discover(() => undefined)) };
}

async function clusterIdOf(t: TestContext, options: MemberOptions): Promise<bigint> {
  const member = await startMember(options);
  t.after(() => member.stop({ handOver: false }));
  return member.clusterId;
}

test("members in SRV records bootstrap one cluster", async (t) => {
  const ports = await freePorts(2);
  const server = createSocket("udp4", (message, from) => {
    const { id = 0, questions = [] } = packet.decode(message);
    const name = questions[0]?.name ?? "";
    const answers = (name === "_etcd-server-blue._tcp.example.test" ? ports : []).map((port) => ({
      type: "SRV" as const,
      name,
      data: { target: "localhost", port },
    }));
    const rcode = name.endsWith("broken.test") ? 2 : 0;
    server.send(packet.encode({ type: "response", id, flags: rcode, questions, answers }), from.port, from.address);
  });
  await once(server.bind(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  dns.setServers([`127.0.0.1:${server.address().port}`]);

  const srv = ["--discovery-srv=example.test", "--discovery-srv-name=blue"];
  const ids: bigint[] = [];
  for (const port of ports) {
    const options = await discovered([...(await memberFlags(`m${port}`, `http://127.0.0.1:${port}`)), ...srv]);
    assert.deepEqual(options.initialAdvertisePeerUrls, [`http://localhost:${port}`]);
    ids.push(await clusterIdOf(t, options));
  }
  assert.equal(ids[0], ids[1]);
  await assert.rejects(discovered([...(await memberFlags("other")), ...srv]), /exactly one SRV record/);
  await assert.rejects(discovered([...(await memberFlags("other")), "--discovery-srv=broken.test"]), /cannot look up/);
});

test("members that register with a discovery service bootstrap one cluster", async (t) => {
  const service = await discovered(await memberFlags("service"));
  await clusterIdOf(t, service);
  const flags = async (name: string): Promise<string[]> => [
    ...(await memberFlags(name)),
    `--discovery-endpoints=${service.listenClientUrls.join()}`,
    "--discovery-token=t",
  ];
  await assert.rejects(discovered(await flags("early")), /_config\/size is missing/);
  await using q = await connect(service.listenClientUrls, { timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  await q.kv.put("/_etcd/registry/t/_config/size", "2");

  const first = new RunningCommand(await flags("a"));
  t.after(async () => {
    first.signal("SIGKILL");
    await first.ended();
  });
  await first.waitForOutput(/waiting until 2 members/);
  const id = await clusterIdOf(t, await discovered(await flags("b")));
  const [, logged] = await first.waitForOutput(/"cluster":"(\w+)".*is ready/);
  assert.equal(logged, id.toString(16));
  await assert.rejects(discovered(await flags("late")), /all 2 members have already registered/);
});
