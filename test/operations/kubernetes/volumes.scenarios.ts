import assert from "node:assert/strict";
import { blocksOf } from "./manual.ts";
import { assertVoters, incarnations } from "./members.ts";
import { CURRENT } from "./namespace.ts";
import { scenario } from "./scenario.ts";

scenario("the volumes grow without a restart, and a replaced one has the new size", async ({ k8s, startLoad }) => {
  await k8s.install();
  await startLoad();
  const before = await incarnations(k8s);
  const [recreate, enlarge] = blocksOf("Growing the volumes");
  const size = async (claim) => (await k8s.get(`pvc/${claim}`)).spec.resources.requests.storage;
  await k8s.shell(recreate);
  await k8s.rolledOut();
  await k8s.kubectl("patch", "storageclass/local", '--patch={"allowVolumeExpansion":true}');
  await k8s.shell(enlarge);
  assert.equal(await size("data-quorate-0"), "16Gi");
  assert.deepEqual(await incarnations(k8s), before);

  const [, ID, PEER_URL] = (await k8s.exec("quorate-0", "member", "list")).match(/^(\w+), started, quorate-2, (\S+),/m);
  await k8s.follow("Replacing a lost volume", { ID, PEER_URL });
  await k8s.kubectl("wait", "--for=create", "--for=condition=Ready", "pod/quorate-2", "--timeout=5m");
  await assertVoters(k8s, 3);
  assert.equal(await size("data-quorate-2"), "16Gi");
});

scenario("the volumes grow without a restart after an earlier rollout restart", async ({ k8s, startLoad }) => {
  await k8s.shell(blocksOf("Installing the Helm chart")[0]);
  await k8s.shell(blocksOf("Upgrades and restarts")[0]);
  await startLoad();
  const before = await incarnations(k8s);
  await k8s.follow("Growing the volumes");
  // This returns only when every pod has the new StatefulSet's template, so no restart is still to come.
  await k8s.rolledOut();
  assert.deepEqual(await incarnations(k8s), before);
  const { spec } = await k8s.get("statefulset/quorate");
  assert.equal(spec.updateStrategy.type, "RollingUpdate");
  assert.equal(spec.volumeClaimTemplates[0].spec.resources.requests.storage, "16Gi");
  // If the manual's commands had left a field with another owner, Helm would refuse to change it.
  await k8s.helm("upgrade", "quorate", CURRENT.chart, "--reuse-values", "--set=image.pullPolicy=Never");
});
