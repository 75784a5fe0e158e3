/** Upgrades releases of the latest released chart, and a parent chart, in a real API server. No controller runs. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import type { V1CronJob, V1StatefulSet } from "@kubernetes/client-node";
import { ADMIN_TOKEN, ApiServer, KUBE_APISERVER } from "../../backends/kubernetes/server.ts";
import { missing } from "../../support/programs.ts";
import { checkOut, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { CHART, HELM, helm, TLS } from "./helm.ts";
import { Host } from "./host.ts";
import { Release } from "./release.ts";

const skip = missing(HELM) || missing(KUBE_APISERVER);
const BACKUP = { backup: { enabled: true } };
const INSECURE = { ...BACKUP, insecure: true };

const host = new Host();
let api: ApiServer;
let namespaces = 0;

before(async () => {
  if (skip) return;
  const storage = await Release.create(host, { replicas: 1 });
  await storage.start();
  api = await ApiServer.startOn([`http://${storage.address("quorate-0", "client")}`], []);
});

after(async () => {
  await api?.stop();
  await host[Symbol.asyncDispose]();
});

const releasedChart = () => join(checkOut(LATEST, ["deploy"]), "deploy/helm/quorate");

/** Applies a YAML document on the server, as a tool other than Helm. */
async function apply(path: string, document: string): Promise<void> {
  const outgoing = request(`https://127.0.0.1:${api.port}${path}?fieldManager=gitops&force=true`, {
    method: "PATCH",
    ca: readFileSync(api.caFile),
    headers: { authorization: `Bearer ${ADMIN_TOKEN}`, "content-type": "application/apply-patch+yaml" },
    agent: false,
  });
  const [response] = (await once(outgoing.end(document), "response")) as [IncomingMessage];
  assert.equal(response.statusCode, 200, await text(response));
}

async function install(chart: string, values: object) {
  const namespace = `upgrades-${++namespaces}`;
  const run = (args: string[], changes?: object) =>
    helm([...args, `--namespace=${namespace}`], changes, api.kubeconfig());
  await run(["install", "quorate", chart, "--create-namespace"], values);
  const setPath = `/apis/apps/v1/namespaces/${namespace}/statefulsets/quorate`;
  const cronPath = `/apis/batch/v1/namespaces/${namespace}/cronjobs/quorate-backup`;
  const memberPod = async () => (await api.call<V1StatefulSet>("GET", setPath)).spec?.template;
  const backupPod = async () => (await api.call<V1CronJob>("GET", cronPath)).spec?.jobTemplate.spec?.template;
  const sync = async (from: string) => {
    const rendered = (file: string) => run(["template", "quorate", from, `--show-only=templates/${file}`], values);
    await apply(setPath, await rendered("statefulset.yaml"));
    const documents = (await rendered("backup.yaml")).split(/^---$/m);
    await apply(cronPath, documents.find((one) => one.includes("kind: CronJob")) ?? "");
  };
  return { namespace, run, memberPod, backupPod, sync };
}

describe("an upgrade of the latest release", { skip: skip || missingHistory(LATEST) }, () => {
  const affinity = { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: "zone" }] } };
  for (const values of [INSECURE, { ...BACKUP, tls: TLS, affinity }]) {
    it(`changes no pod that has a fixed image and the values ${Object.keys(values).join(", ")}`, async () => {
      const { namespace, run, memberPod, backupPod } = await install(releasedChart(), {
        ...values,
        image: { tag: "fixed" },
      });
      const jobs = async () =>
        (await api.call("GET", `/apis/batch/v1/namespaces/${namespace}/jobs`)).items.map((job) => job.metadata.uid);
      const [pods, installedJobs] = [[await memberPod(), await backupPod()], await jobs()];
      for (const flag of ["--reuse-values", "--reset-then-reuse-values"]) {
        await run(["upgrade", "quorate", CHART, flag]);
        assert.deepEqual([await memberPod(), await backupPod()], pods);
        assert.deepEqual(await jobs(), installedJobs);
      }
    });
  }

  it("is accepted from a tool that has adopted the release, and so is its reversal", async () => {
    const { memberPod, backupPod, sync } = await install(releasedChart(), INSECURE);
    const variables = async () =>
      [await memberPod(), await backupPod()].map((pod) =>
        pod?.spec?.containers[0]?.env?.find(({ name }) => name === "QUORATE_ENDPOINTS"),
      );
    const installed = await variables();
    await sync(releasedChart());
    await sync(CHART);
    const valueFrom = { configMapKeyRef: { name: "quorate", key: "endpoints" } };
    assert.deepEqual(await variables(), Array(2).fill({ name: "QUORATE_ENDPOINTS", valueFrom }));
    await sync(releasedChart());
    assert.deepEqual(await variables(), installed);
  });
});

describe("a subchart that an upgrade enables", { skip }, () => {
  for (const [memory, hasQuota] of [
    ["256Mi", false],
    ["2Gi", true],
  ] as const) {
    it(`gets ${hasQuota ? "the" : "no"} quota with a memory limit of ${memory}`, async () => {
      const parent = host.volume(`parent-${memory}`);
      const dependencies = [{ name: "quorate", version: "*", condition: "quorate.enabled" }];
      const chart = { apiVersion: "v2", name: "shop", version: "1.0.0", dependencies };
      writeFileSync(join(parent, "Chart.yaml"), JSON.stringify(chart));
      cpSync(CHART, join(parent, "charts/quorate"), { recursive: true });
      const { run, memberPod } = await install(parent, { quorate: { enabled: false } });

      await assert.rejects(run(["upgrade", "quorate", parent], { quorate: { enabled: true } }), /insecure=true/);
      const quorate = { enabled: true, insecure: true, resources: { requests: { memory }, limits: { memory } } };
      const notes = await run(["upgrade", "quorate", parent, "--render-subchart-notes"], { quorate });
      const args = (await memberPod())?.spec?.containers[0]?.args;
      assert.equal(args?.includes("--quota-backend-bytes=536870912"), hasQuota);
      assert.equal(/flags are left out/.test(notes), !hasQuota);
    });
  }
});
