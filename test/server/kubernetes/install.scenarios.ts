import assert from "node:assert/strict";
import { parse } from "yaml";
import { blocksOf } from "./manual.ts";
import { CURRENT, RELEASED } from "./namespace.ts";
import { scenario } from "./scenario.ts";

scenario("the manual installs a cluster that serves both Services", async ({ k8s, startLoad }) => {
  await k8s.shell(blocksOf("Installing the Helm chart")[0]);
  await k8s.kubectl("wait", "--for=create", "configmap/quorate-bootstrapped", "--timeout=120s");
  await startLoad();
  await startLoad({ endpoint: `quorate.${k8s.name}.svc.cluster.local:2379`, clients: 2, version: RELEASED });
  const containers = (await k8s.members()).map(({ status }) => status.containerStatuses[0]);
  assert.deepEqual(
    containers.map(({ ready, restartCount }) => ({ ready, restartCount })),
    Array(3).fill({ ready: true, restartCount: 0 }),
  );
});

scenario("a rolling restart with TLS loses no write and no lock", async ({ k8s, startLoad }) => {
  await k8s.follow("TLS");
  await k8s.install(parse(blocksOf("TLS", "yaml")[0]));
  await startLoad({ tls: true });
  const before = await k8s.members();
  await k8s.shell(blocksOf("Upgrades and restarts")[0]);
  for (const [index, { metadata }] of (await k8s.members()).entries()) {
    assert.notEqual(metadata.uid, before[index].metadata.uid, `${metadata.name} was not replaced`);
  }
  await k8s.exec("quorate-0", "endpoint", "health", "--cluster");
});

scenario("the manual's Role lets Helm upgrade, roll back and uninstall with --wait", async ({ k8s }) => {
  await k8s.install();
  const upgrade = ["upgrade", "quorate", CURRENT.chart, "--reuse-values", "--wait"];
  // This removes the Job's objects.
  await k8s.helm(...upgrade);
  const deployer = await k8s.deployer();
  await deployer.helm(...upgrade);
  await deployer.helm("rollback", "quorate", "--wait");
  await deployer.helm("uninstall", "quorate", "--wait");
  assert.deepEqual((await k8s.get("statefulsets,services")).items, []);
  assert.equal((await k8s.get("persistentvolumeclaims")).items.length, 3);
});
