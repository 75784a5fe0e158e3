/**
 * Validates the Helm chart's values, and runs its rendered commands as local processes. kubernetes.extended.test.ts installs the
 * chart in a real API server.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { missing } from "../../support/programs.ts";
import { CHART, find, HELM, helm, render, TLS } from "./helm.ts";
import { Host, post, ROOT, run } from "./host.ts";
import { createTlsSecrets, expand, Release } from "./release.ts";

const skip = missing(HELM);
const ENTRY = { key: btoa("k"), value: btoa("v") };
const AWKWARD = "a \"b\" 'c': #d\n- {{ .Release.Name }} $(POD_NAME) $$ `e` \\ é";

describe("the chart's values", { skip }, () => {
  it("pass helm lint, and default to the package's version", async () => {
    assert.match(await helm(["lint", "--strict", CHART], { insecure: true }), /0 chart\(s\) failed/);
    const { version } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as { version: string };
    assert.equal(find(await render({}), "StatefulSet").spec?.template.spec?.containers[0]?.image, `quorate:${version}`);
  });

  for (const [values, message] of [
    [{ replicas: 2 }, /replicas.*1, 3, 5, 7/],
    [{ insecure: false }, /set tls.enabled=true.*insecure=true/],
    [
      { resources: { limits: { memory: "1919Mi" } } },
      /need 1920Mi of memory, but the limit is 1919Mi.*quotaFlags=never/,
    ],
    [{ extraArgs: ["--quota-backend-bytes=1073741824"] }, /need 3456Mi of memory/],
    [{ replicaCount: 5 }, /'replicaCount' not allowed/],
    [{ backup: { keep: 0 } }, /backup\/keep/],
    [{ tls: { enabled: true } }, /serverSecret is empty.*peerSecret is empty.*clientSecret is empty/s],
    [{ tls: { ...TLS, enabled: false } }, /set tls.enabled=true/],
    [{ extraArgs: ["--force-new-cluster"] }, /"--force-new-cluster".*remove it/],
    [{ restore: { file: "a" } }, /restore.claim is empty/],
    [{ fullnameOverride: "a".repeat(46) }, /at most 45/],
  ] as const) {
    it(`reject ${JSON.stringify(values)}`, () => assert.rejects(render(values), message));
  }

  it("need no insecure=true with TLS, and may make the quota fit in extraArgs", async () => {
    const extraArgs = ["--quota-backend-bytes=1048576", "--history-budget-bytes=1048576"];
    find(
      await render({ insecure: false, tls: TLS, extraArgs, resources: { limits: { memory: "256Mi" } } }),
      "StatefulSet",
    );
  });

  it("render the bootstrap Job only for a new cluster, and not as a hook, for which Helm would wait", async () => {
    const { metadata, spec } = find(await render({ fullnameOverride: "a".repeat(45) }), "Job");
    assert.equal(metadata.annotations, undefined);
    assert.ok(metadata.name.length <= 63);
    assert.equal(spec.template.spec.automountServiceAccountToken, true);
    for (const values of [{ clusterState: "existing" }, { bootstrapJob: false }])
      assert.doesNotMatch((await render(values)).map(({ kind }) => kind).join(), /Job|Role|Account/);
  });

  it("give the pods of Jobs the podAnnotations, and the bootstrap Job a new name with them", async () => {
    const podAnnotations = { "sidecar.istio.io/inject": "false" };
    const ofKind = (objects, wanted) => objects.find(({ kind }) => kind === wanted);
    const annotated = await render({ podAnnotations, backup: { enabled: true } });
    for (const { spec } of [ofKind(annotated, "Job"), ofKind(annotated, "CronJob").spec.jobTemplate])
      assert.deepEqual(spec.template.metadata.annotations, podAnnotations);
    assert.notEqual(ofKind(annotated, "Job").metadata.name, ofKind(await render({}), "Job").metadata.name);
  });

  it("stay strings when rendered, even if they look like YAML booleans or numbers", async () => {
    const flag = `--initial-cluster-token=${AWKWARD}`;
    const values = { fullnameOverride: "on", extraArgs: [flag], podAnnotations: { no: AWKWARD } };
    const { metadata, spec } = find(await render(values, "true", "123"), "StatefulSet", "on");
    assert.equal(metadata?.namespace, "123");
    assert.equal(metadata.labels?.["app.kubernetes.io/instance"], "true");
    assert.deepEqual(spec?.template.metadata?.annotations, { no: AWKWARD });
    assert.equal(expand(spec.template.spec?.containers[0]?.args?.at(-1) ?? "", { POD_NAME: "on-0" }), flag);
  });

  it("render a disruption budget that allows one pod to be down, and selectors that match member pods but not backup pods", async () => {
    const objects = await render({ replicas: 5, backup: { enabled: true } });
    const budget = find(objects, "PodDisruptionBudget").spec;
    const members = find(objects, "StatefulSet").spec?.template.metadata?.labels;
    const jobs = find(objects, "CronJob").spec?.jobTemplate.spec?.template.metadata?.labels;
    assert.deepEqual(budget, { minAvailable: 4, selector: { matchLabels: members } });
    for (const name of ["quorate", "quorate-peers"])
      assert.deepEqual(find(objects, "Service", name).spec?.selector, members);
    assert.notDeepEqual({ ...jobs, ...members }, jobs);
  });
});

describe("the chart's pods", { skip }, () => {
  it("rejoin after losing a volume once the member is removed and added again, and pass liveness probes without a quorum", async () => {
    await using host = new Host();
    const release = await Release.create(host, {});
    await release.start();
    const first = release.address("quorate-0", "client");
    const members = async (): Promise<{ ID: string; name?: string }[]> =>
      (await post<{ members: { ID: string }[] }>(first, "cluster/member/list", { linearizable: true })).members;
    // Requests are retried, because a stalled machine can cause an election at any time.
    await host.until("a write", () => post(first, "kv/put", ENTRY));
    const { ID } = await host.until("quorate-2 has published its name", async () => {
      return (
        (await members()).find(({ name }) => name === "quorate-2") ??
        assert.fail("quorate-2 has not published its name yet")
      );
    });

    await release.expose("quorate-3");
    await assert.rejects(run(release.member("quorate-3")), /quorate-3.*--initial-cluster|--initial-cluster.*quorate-3/);

    const before = find(release.objects, "StatefulSet");
    release.objects = await render({ clusterState: "existing" });
    assert.deepEqual(find(release.objects, "StatefulSet"), before);
    await host.kill("quorate-2");
    rmSync(host.volume("data-quorate-2"), { recursive: true });
    const survivors = ["quorate-0", "quorate-1"];
    const caughtUp = async (): Promise<void> => {
      for (const pod of survivors) await release.awaitProbe(pod, "readinessProbe", 200);
    };
    await caughtUp();
    await assert.rejects(run(release.member("quorate-2")), /lost its data.*quorate member remove/);

    const peerUrl = `http://${release.address("quorate-2", "peer")}`;
    const changeTo = (size: number, ...args: string[]): Promise<void> =>
      host.until(args.join(" "), async () => {
        if ((await members()).length !== size) await release.exec("member", ...args);
      });
    await changeTo(2, "remove", BigInt(ID).toString(16));
    await changeTo(3, "add", "quorate-2", `--peer-urls=${peerUrl}`);
    await caughtUp();
    await release.start(["quorate-2"]);

    for (const pod of survivors) await host.kill(pod);
    await release.awaitProbe("quorate-2", "readinessProbe", 503);
    await release.awaitProbe("quorate-2", "livenessProbe", 200);
    await release.awaitProbe("quorate-2", "startupProbe", 200);
    assert.equal(await release.exec("get", "k", "--consistency=s"), "k\nv\n");
  });

  it("join the cluster if they first start after the bootstrap was recorded", async () => {
    await using host = new Host();
    const release = await Release.create(host, {});
    await release.start(["quorate-0", "quorate-1"]);
    await host.until("a write", () => post(release.address("quorate-0", "client"), "kv/put", ENTRY));
    release.objects = await render({ clusterState: "existing" });
    await release.start(["quorate-2"]);
    const { kvs } = await host.until("a read", () =>
      post(release.address("quorate-2", "client"), "kv/range", { key: ENTRY.key }),
    );
    assert.equal(kvs[0].value, ENTRY.value);
  });

  it("back up over mTLS, retain the newest files, and restore into another release", async () => {
    await using host = new Host();
    await createTlsSecrets(host);
    const source = await Release.create(host, { replicas: 1, tls: TLS, backup: { enabled: true, keep: 2 } });
    const folder = host.volume("quorate-backup");
    const [oldest, older] = ["quorate_20010101T000000Z.jsonl", "quorate_20020101T000000Z.jsonl"];
    const foreign = "other_20000101T000000Z.jsonl";
    const files = ["notes.txt", foreign, oldest, older];
    for (const file of files) writeFileSync(join(folder, file), "");
    await source.start();
    await source.exec("put", "k", "v");
    for (const line of ["user add root --no-password", "role add root", "user grant-role root root", "auth enable"])
      await source.exec(...line.split(" "));
    const newest = /^wrote (.*)$/m.exec(await source.backup())?.[1];
    assert.deepEqual(readdirSync(folder).sort(), ["notes.txt", foreign, older, newest]);

    const target = await Release.create(host, { replicas: 1, tls: TLS, restore: { claim: "quorate-backup" } }, "next");
    await assert.rejects(target.restore(), /does not identify a backup.*other_2000/s);
    rmSync(join(folder, foreign));
    await Promise.all([target.restore(), target.start()]);
    assert.equal(await target.exec("get", "k"), "k\nv\n");
    assert.match(await target.exec("auth", "status"), /true/);
    await assert.rejects(target.restore(), /--merge/);
  });

  it("back up with a password, keep the old backup if a new one fails, and restore a file with special characters in its name", async () => {
    await using host = new Host();
    const source = await Release.create(host, { replicas: 1, backup: { enabled: true, keep: 1, userSecret: "login" } });
    await source.start();
    for (const [path, body] of Object.entries({
      "kv/put": ENTRY,
      "auth/role/add": { name: "root" },
      "auth/user/add": { name: "root", password: "right" },
      "auth/user/grant": { user: "root", role: "root" },
      "auth/enable": {},
    }))
      await post(source.address("quorate-0", "client"), path, body);
    const folder = host.volume("quorate-backup");
    writeFileSync(join(host.volume("login"), "username"), "root");
    writeFileSync(join(host.volume("login"), "password"), "right");
    await source.backup();
    const saved = readdirSync(folder);
    writeFileSync(join(host.volume("login"), "password"), "wrong");
    await assert.rejects(source.backup(), /password/);
    assert.deepEqual(readdirSync(folder), saved);

    const file = `-${AWKWARD}`;
    renameSync(join(folder, saved[0] ?? ""), join(folder, file));
    const target = await Release.create(host, { replicas: 1, restore: { claim: "quorate-backup", file } }, "next");
    await target.start();
    assert.match(await target.restore(), /restored 1 key; 1 user/);

    const open = await Release.create(
      host,
      { replicas: 1, restore: { claim: "quorate-backup", file, noUsers: true } },
      "open",
    );
    await open.start();
    await open.restore();
    assert.equal(await open.exec("get", "k"), "k\nv\n");
  });
});
