/** Tests configuration through `ETCD_*` environment variables, with real processes. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect } from "../../src/index.ts";
import { freePort, freePorts } from "../support/ports.ts";
import { quorate, RunningCommand } from "./command.ts";

const cwd = mkdtempSync(join(tmpdir(), "quorate-etcd-env-"));
after(() => {
  RunningCommand.killAll();
  rmSync(cwd, { recursive: true, force: true, maxRetries: 5 });
});

async function freeUrls(count: number): Promise<string[]> {
  return (await freePorts(count)).map((port) => `http://127.0.0.1:${port}`);
}

async function stop(command: RunningCommand): Promise<void> {
  command.signal("SIGTERM");
  await command.ended();
}

test("members configured only by ETCD_* variables form one cluster", async (t) => {
  const [clients, peers] = [await freeUrls(3), await freeUrls(3)];
  const members = peers.map((peer, index) => {
    const env = {
      ETCD_NAME: `m${index}`,
      ETCD_LISTEN_CLIENT_URLS: clients[index] ?? "",
      ETCD_LISTEN_PEER_URLS: peer,
      ETCD_INITIAL_CLUSTER: peers.map((url, other) => `m${other}=${url}`).join(),
    };
    return new RunningCommand(["serve"], { env, cwd });
  });
  t.after(() => Promise.all(members.map(stop)));
  for (const member of members) await member.waitForOutput(/ETCD_INITIAL_CLUSTER is used.*ready for clients/s);
  await using stack = new AsyncDisposableStack();
  const held: boolean[] = [];
  for (const url of clients) {
    const q = stack.use(await connect(url));
    held.push((await q.lock("primary").tryAcquire({ timeoutMs: 60_000 })) !== null);
  }
  assert.deepEqual(held, [true, false, false]);
});

test("a member with existing data keeps it, and refuses the ETCD_* variables of another cluster", async () => {
  const [client = "", peer, other] = await freeUrls(3);
  const args = ["serve", "--name=old", `--listen-client-urls=${client}`, `--listen-peer-urls=${peer}`];
  const at = ["--endpoints", client, "--command-timeout=60s"];
  const first = new RunningCommand(args, { cwd });
  await first.waitForOutput(/ready for clients/);
  await quorate(["put", "k", "kept", ...at]);
  await stop(first);
  for (const more of [{}, { ETCD_DATA_DIR: "elsewhere" }]) {
    const member = new RunningCommand(args, { cwd, env: { ETCD_INITIAL_CLUSTER: `old=${peer},b=${other}`, ...more } });
    const { code, stderr } = await member.ended();
    assert.match(stderr, /the member in old.quorate was not created from the ETCD_\* settings/);
    assert.equal(code, 2);
  }
  const again = new RunningCommand(args, { cwd });
  await again.waitForOutput(/ready for clients/);
  assert.equal((await quorate(["get", "k", ...at])).stdout, "k\nkept\n");
  await stop(again);
});

test("quorate dev does not pass ETCD_* variables to its members", async () => {
  const env = { ETCD_INITIAL_CLUSTER_STATE: "existing", ETCD_CERT_FILE: "missing.pem" };
  const dev = new RunningCommand(["dev", "--members=1", `--base-port=${await freePort([1])}`], { cwd, env });
  await dev.waitForOutput(/m1 (?:leads|is leader)/);
  await stop(dev);
  const log = readFileSync(join(cwd, ".quorate/m1.log"), "utf8");
  assert.match(log, /ready for clients/);
  assert.doesNotMatch(log, /ETCD_/);
});
