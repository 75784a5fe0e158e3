/** Upgrades from the latest release by a user who has only the manual's Role. */
import assert from "node:assert/strict";
import { CURRENT, type Namespace, RELEASED, SMALL_REQUESTS, type Version } from "./namespace.ts";
import { type Scenario, scenario } from "./scenario.ts";

const UPGRADE = ["upgrade", "quorate", CURRENT.chart, "--reuse-values", "--wait", "--timeout=480s"];

/** Installs the release, runs `upgrade` as the deployer under the load of that release's clients, and checks the result. */
async function checkUpgrade(
  { k8s, startLoad }: Scenario,
  upgrade: (deployer: Namespace) => Promise<unknown>,
): Promise<void> {
  const images = async () => (await k8s.members()).map(({ spec }) => spec.containers[0].image);
  const deployer = await k8s.deployer();
  await assert.rejects(deployer.get("nodes"), /Forbidden/);
  await k8s.install({}, RELEASED);
  await deployer.helm("upgrade", "quorate", RELEASED.chart, "--reuse-values", "--set=clusterState=existing");
  assert.deepEqual(await images(), Array(3).fill(`quorate:${RELEASED.tag}`));
  await startLoad({ version: RELEASED });

  await upgrade(deployer);
  await k8s.rolledOut();
  assert.deepEqual(await images(), Array(3).fill(`quorate:${CURRENT.tag}`));
  const endpoints = await k8s.kubectl("exec", "quorate-0", "--", "printenv", "QUORATE_ENDPOINTS");
  assert.deepEqual(endpoints.match(/quorate-\d/g), ["quorate-0", "quorate-1", "quorate-2"]);
}

/** Returns the objects of a chart, as a tool that only renders it gets them. */
function render(deployer: Namespace, version: Version): Promise<string> {
  const chosen = { ...SMALL_REQUESTS, clusterState: "existing", insecure: true };
  const values = deployer.write("rendered.json", JSON.stringify(chosen));
  return deployer.helm("template", "quorate", version.chart, `--values=${values}`);
}

/** Applies objects as a GitOps tool does: on the server, and as a field manager of its own. */
async function apply(deployer: Namespace, objects: string): Promise<void> {
  const file = deployer.write("objects.yaml", objects);
  await deployer.kubectl("apply", "--server-side", "--field-manager=gitops", "--force-conflicts", `--filename=${file}`);
}

/** Makes that tool a second owner of the fields that Helm has set. */
async function adopt(deployer: Namespace, version: Version): Promise<void> {
  await apply(deployer, await render(deployer, version));
  const { managedFields } = (await deployer.get("statefulset/quorate", "--show-managed-fields")).metadata;
  const owners = managedFields.filter(({ fieldsV1 }) => JSON.stringify(fieldsV1).includes("QUORATE_ENDPOINTS"));
  assert.deepEqual(owners.map(({ manager }) => manager).sort(), ["gitops", "helm"]);
}

scenario(`Helm upgrades from ${RELEASED.tag} with the manual's Role`, (test) =>
  checkUpgrade(test, (deployer) => deployer.helm(...UPGRADE)),
);

scenario(`a tool that has adopted a release of ${RELEASED.tag} upgrades it`, (test) =>
  checkUpgrade(test, async (deployer) => {
    await adopt(deployer, RELEASED);
    await apply(deployer, await render(deployer, CURRENT));
  }),
);

scenario(`Helm upgrades a release of ${RELEASED.tag} that another tool has adopted`, (test) =>
  checkUpgrade(test, async (deployer) => {
    await adopt(deployer, RELEASED);
    // Without the flag, Helm changes no field that the other tool owns too, such as the image.
    await deployer.helm(...UPGRADE, "--force-conflicts");
  }),
);
