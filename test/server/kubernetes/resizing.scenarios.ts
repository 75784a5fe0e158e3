import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { blocksOf } from "./manual.ts";
import { assertVoters, incarnations } from "./members.ts";
import { CURRENT, RELEASED, WAIT } from "./namespace.ts";
import { scenario } from "./scenario.ts";

const UPGRADE = ["upgrade", "quorate", CURRENT.chart, "--reuse-values"];

/** The manual's commands for the fourth member, rewritten for the pod with this index. */
function commands(heading: string, index: number): string {
  return blocksOf(heading)[0]
    .replaceAll("quorate-3", `quorate-${index}`)
    .replace(/members=(\d)/, (_, count) => `members=${Number(count) + index - 3}`);
}

scenario("an upgraded release goes from 3 to 5 to 3 members, and restarts none", async (test) => {
  const { k8s, startLoad } = test;
  await k8s.install({}, RELEASED);
  await k8s.helm(...UPGRADE);
  await k8s.rolledOut();
  const load = await startLoad();
  const before = await incarnations(k8s);

  await k8s.shell(commands("Adding a member", 3));
  // In the wrong order, the pod waits for its member.
  await k8s.helm(...UPGRADE, "--set=members=5");
  const advice = /first run: quorate member add quorate-4/;
  await eventually("the pod exits", async () => assert.match(await k8s.kubectl("logs", "quorate-4"), advice), WAIT);
  await k8s.shell(commands("Adding a member", 4));
  await assertVoters(k8s, 5);

  // The leader is removed, and the new clients use all five members.
  const [id] = (await k8s.exec("quorate-0", "member", "list")).match(/^\w+(?=, started, quorate-4)/m);
  await k8s.exec("quorate-4", "move-leader", id);
  await startLoad();
  await assert.rejects(k8s.helm(...UPGRADE, "--set=members=4"), /quorate-4 is still a member/);
  for (const index of [4, 3]) {
    await k8s.shell(commands("Removing a member", index));
    await load.progress();
  }
  await assertVoters(k8s, 3);
  assert.deepEqual(await incarnations(k8s), before);
});

scenario("one member with TLS grows to three", async ({ k8s, startLoad }) => {
  await k8s.follow("TLS");
  const secret = "quorate-member";
  await k8s.install({
    replicas: 1,
    tls: { enabled: true, serverSecret: secret, peerSecret: secret, clientSecret: "quorate-client" },
  });
  await startLoad({ tls: true });
  for (const index of [1, 2]) await k8s.shell(commands("Adding a member", index).replace("http:", "https:"));
  await assertVoters(k8s, 3);
});

scenario("the manual brings back the voters that kubectl scale has stopped", async ({ k8s, startLoad }) => {
  await k8s.install();
  await k8s.exec("quorate-0", "put", "key", "value");
  await k8s.kubectl("scale", "statefulset/quorate", "--replicas=1");
  await k8s.kubectl("wait", "--for=delete", "pod/quorate-1", "pod/quorate-2", "--timeout=120s");
  await assert.rejects(k8s.helm(...UPGRADE, "--set=members=3"), /conflict.*\.spec\.replicas/);

  await k8s.follow("Changing the number of replicas");
  await assertVoters(k8s, 3);
  assert.match(await k8s.exec("quorate-0", "get", "key"), /value/);
  await startLoad();
});
