import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { blocksOf } from "./manual.ts";
import { CURRENT, RELEASED, WAIT } from "./namespace.ts";
import { scenario } from "./scenario.ts";

const UPGRADE = ["upgrade", "quorate", CURRENT.chart, "--reuse-values"];
const containersOf = async (k8s) => (await k8s.members()).map(({ spec }) => spec.containers[0]);

scenario(
  "an upgrade from the latest release and a rollback to it keep the quota, the writes and the locks",
  async (test) => {
    const { k8s, startLoad } = test;
    await k8s.install({}, RELEASED);
    await startLoad({ version: RELEASED, clients: 3 });
    await startLoad({ clients: 3 });
    assert.match(await k8s.helm(...UPGRADE), /has been bootstrapped/);
    await k8s.rolledOut();
    for (const { image, args } of await containersOf(k8s)) {
      assert.equal(image, `quorate:${CURRENT.tag}`);
      assert.ok(args.includes("--quota-backend-bytes=536870912"));
    }
    await k8s.helm("rollback", "quorate", "1");
    await k8s.rolledOut();
    for (const { image } of await containersOf(k8s)) assert.equal(image, `quorate:${RELEASED.tag}`);
  },
);

scenario("an upgrade beside a failed member is refused, and the manual's repair causes no outage", async (test) => {
  const { k8s, startLoad } = test;
  await k8s.install();
  await startLoad();
  await k8s.kubectl("set", "image", "pod/quorate-0", "quorate=localhost/pause:1");
  await eventually(
    "quorate-0 has failed",
    async () => assert.equal((await k8s.get("statefulset/quorate")).status.readyReplicas, 2),
    WAIT,
  );
  k8s.write("repair.yaml", "podAnnotations: { repaired: 'yes' }");
  await assert.rejects(k8s.helm(...UPGRADE, "--values=repair.yaml"), /2 of 3 members are ready/);
  const [restart, repair] = blocksOf("Upgrades and restarts");
  await assert.rejects(k8s.shell(restart.split("\n")[0].replace("quorate-0", "quorate-1")), /unhealthy/);
  assert.equal((await k8s.get("statefulset/quorate")).metadata.generation, 1);

  await k8s.shell(repair);
  await k8s.rolledOut();
  for (const { metadata } of await k8s.members()) assert.equal(metadata.annotations.repaired, "yes");
});

scenario("the manual's rollback undoes a stuck rollout without an outage", async ({ k8s, startLoad }) => {
  await k8s.install();
  await startLoad();
  await k8s.helm(...UPGRADE, "--set=image.tag=missing,image.pullPolicy=Never");
  const isStuck = async () => assert.match((await containersOf(k8s))[2].image, /missing/);
  await eventually("quorate-2 has the missing image", isStuck, WAIT);

  const repair = blocksOf("Upgrades and restarts")[1].replace(/^helm upgrade .*/m, "helm rollback quorate");
  await k8s.shell(repair, { "quorate-0": "quorate-2" });
  await k8s.rolledOut();
  for (const { image } of await containersOf(k8s)) assert.equal(image, `quorate:${CURRENT.tag}`);
  // If the manual's commands had left a field with another owner, Helm would refuse to change it.
  await k8s.helm(...UPGRADE);
});

scenario("a cluster never bootstraps again after a rollback, but a new one does", async ({ k8s, connect }) => {
  await k8s.helm("install", "quorate", CURRENT.chart, "--set=insecure=true,image.tag=missing,image.pullPolicy=Never");
  await k8s.helm("upgrade", "quorate", CURRENT.chart, "--reset-values");
  await k8s.kubectl("delete", "pods", "--all");
  await k8s.rolledOut();
  await k8s.helm(...UPGRADE);
  await k8s.helm("rollback", "quorate", "2");
  assert.equal((await k8s.get("configmap/quorate")).data.clusterState, "new");

  // A member that joins reports an empty volume in other words than one that bootstraps.
  await k8s.kubectl("delete", "pvc/data-quorate-2", "pod/quorate-2");
  const refusal = /has run before, but this data directory is empty/;
  await eventually(
    "the member refuses",
    async () => assert.match(await k8s.kubectl("logs", "quorate-2"), refusal),
    WAIT,
  );

  await k8s.helm("uninstall", "quorate");
  await k8s.kubectl("delete", "pvc", "--all");
  await k8s.install();
  await (await connect()).kv.put("key", "value");
});

scenario("members with a low memory limit refuse writes instead of crashing", async ({ k8s, connect }) => {
  assert.match(await k8s.install({ resources: { limits: { memory: "256Mi" } } }), /flags are left out/);
  const q = await connect();
  const fill = async () => {
    for (let index = 0; index < 600; index++) await q.kv.put(`${index}`, "x".repeat(500_000), { timeoutMs: 60_000 });
  };
  await assert.rejects(fill(), { code: "NO_SPACE" });
  assert.equal((await q.kv.get("0"))?.value.length, 500_000);
  for (const { status } of await k8s.members()) assert.equal(status.containerStatuses[0].restartCount, 0);
});
