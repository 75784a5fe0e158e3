/** A member's status needs a login, and a login needs a quorum. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkOnce } from "../../../src/incidents/sample.ts";
import { connect, type RemoteStore } from "../../../src/index.ts";
import { RunningCommand } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";

const WAIT = { withinMs: 60_000 };

test("with authentication, a client without a token names the members that are down", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const cluster = await ClusterUnderTest.start({ size: 3, flags: ["--auth-token-ttl", "2"] });
  t.after(() => cluster.stop());
  const endpoints = ["--endpoints", cluster.endpoints.join()];
  for (const words of ["user add root:r", "role add root", "user grant-role root root", "auth enable"])
    assert.equal(
      (await new RunningCommand([...words.split(" "), ...endpoints, "--command-timeout", "1m"]).ended()).code,
      0,
    );
  await using q = await connect(cluster.endpoints, { user: { name: "root", password: "r" } });
  const statusOf = (timeoutMs: number) => (q.store as RemoteStore).clusterStatus({ timeoutMs });
  const healthy = await statusOf(60_000);
  assert.deepEqual([healthy.withoutLogin, healthy.members.filter(({ status }) => status).length], [undefined, 3]);

  const down = cluster.others(cluster.member(0));
  await Promise.all(down.map((member) => member.end("SIGKILL")));
  const command = new RunningCommand(["incidents", "--user", "root:r", ...endpoints]);
  const { code, stdout } = await command.ended();
  assert.equal(code, 1);
  assert.match(stdout, /lost its quorum: 1 of 3 members respond/);
  const unreachable = Array.from(stdout.matchAll(/^Incident: Member (\S+) is unreachable/gm), ([, name = ""]) => name);
  assert.deepEqual(unreachable.sort(), down.map(({ endpoint }) => endpoint.replace("http://", "")).sort());

  // The token has expired meanwhile.
  await eventually("the client has lost its token", async () => assert.ok((await statusOf(5_000)).withoutLogin), WAIT);
  const [members] = await checkOnce(q);
  assert.deepEqual(
    members?.findings
      .filter(({ problem }) => problem.startsWith("is unreachable"))
      .map(({ subject }) => subject)
      .sort(),
    down.map(({ name }) => `Member ${name}`),
  );

  for (const member of down) member.start();
  await eventually(
    "the client has logged in again",
    async () => assert.notEqual((await statusOf(5_000)).leader, null),
    WAIT,
  );
});
