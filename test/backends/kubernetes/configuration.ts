import assert from "node:assert/strict";
import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { beforeEach, it } from "node:test";
import { inspect } from "node:util";
import * as library from "@kubernetes/client-node";
import { loadConfig } from "../../../src/backends/kubernetes/config.ts";
import { Credentials } from "../../../src/backends/kubernetes/credentials.ts";
import { connect, type KubernetesOptions, type QuorateError } from "../../../src/backends/kubernetes/index.ts";
import type { CertificateAuthority } from "../../cli/certificates.ts";
import { createAccount, grant } from "./accounts.ts";
import { CALL, connectTo, LONG_LIMITS } from "./clients.ts";
import { ADMIN_TOKEN, type ApiServer } from "./server.ts";

const SECRET = "s3cr3t";

function fails(call: Promise<unknown>, code: string, message: RegExp): Promise<void> {
  return assert.rejects(call, (error: QuorateError) => {
    assert.match(error.message, message);
    assert.equal(error.code, code);
    assert.ok(!inspect(error, { depth: null }).includes(SECRET), "the error shows a secret");
    return true;
  });
}

async function namespaceOf(url: string | URL, options: KubernetesOptions = {}): Promise<string> {
  await using q = await connect(url, { ...LONG_LIMITS, ...options });
  return q.namespace;
}

export function configurationTests(server: ApiServer, authority: CertificateAuthority): void {
  let home: string;
  // Replace HOME and the Kubernetes environment variables, so that no test uses the configuration of the machine that
  // it runs on.
  beforeEach(() => {
    home = mkdtempSync(join(server.folder, "home-"));
    process.env["HOME"] = home;
    server.setEnvironment();
  });

  /** A kubeconfig user whose exec plugin is a shell script in the kubeconfig's directory. */
  const plugin = (script: string): object => {
    const path = server.file(`#!/bin/sh\ncd "$HOME"\n${script}\n`);
    chmodSync(path, 0o700);
    return { exec: { apiVersion: "client.authentication.k8s.io/v1", command: `./${basename(path)}` } };
  };

  it("merges KUBECONFIG as kubectl does, and selects the context and namespace", async () => {
    const second = server.file({
      "current-context": "other",
      users: [{ name: "test", user: { token: "shadowed" } }],
      contexts: [{ name: "other", context: { cluster: "test", user: "test", namespace: "kube-public" } }],
    });
    process.env["KUBECONFIG"] = [join(home, "absent"), server.file(""), server.kubeconfig(), second].join(delimiter);
    assert.equal(await namespaceOf("kubernetes://"), "default");
    assert.equal(await namespaceOf("k8s://?context=other"), "kube-public");
    assert.equal(await namespaceOf("kubernetes://", { context: "other" }), "kube-public");
    assert.equal(await namespaceOf(new URL("kubernetes://kube-system?context=other")), "kube-system");
    await fails(namespaceOf("kubernetes://?context=typo"), "CONFIG", /context "typo".*"test".*"other"/);
  });

  it("reads ~/.kube/config, and fails with CONFIG instead of using a default server if there is no configuration", async () => {
    Object.assign(process.env, { KUBECONFIG: "", KUBERNETES_SERVICE_HOST: "" });
    // Call `loadConfig` instead of `connect`, so that even a regression cannot make this check contact a server.
    assert.throws(() => loadConfig(library, {}), {
      code: "CONFIG",
      message: /no kubeconfig.*KUBERNETES_SERVICE_HOST is not set/,
    });
    mkdirSync(join(home, ".kube"));
    copyFileSync(server.kubeconfig({ context: { namespace: "kube-public" } }), join(home, ".kube", "config"));
    assert.equal(await namespaceOf("kubernetes://"), "kube-public");
    process.env["KUBECONFIG"] = join(home, "typo");
    await fails(namespaceOf("kubernetes://"), "CONFIG", /no kubeconfig at .*typo/);
  });

  it("uses the in-cluster configuration, and reloads the service account token when it is rotated", async () => {
    const options = { ...LONG_LIMITS, serviceAccountDir: home };
    await fails(connect("kubernetes://", options), "CONFIG", /token does not exist.*automountServiceAccountToken/);
    copyFileSync(server.caFile, join(home, "ca.crt"));
    writeFileSync(join(home, "token"), `${ADMIN_TOKEN}\n`);
    writeFileSync(join(home, "namespace"), "kube-public\n");
    assert.equal(await namespaceOf("kubernetes://", options), "kube-public");

    await using q = await connect("kubernetes://default", options);
    await using leadership = await q.election("rotation").campaign("a", CALL);
    const { user, token } = await createAccount(server, "default", "rotated");
    writeFileSync(join(home, "token"), token);
    await fails(q.election("rotation").leader(CALL), "PERMISSION_DENIED", /serviceaccount:default:rotated/);
    await grant(server, user);
    await leadership.proclaim("b", CALL);
    assert.equal((await q.election("rotation").leader(CALL))?.value, "b");
  });

  it("reads tokenFile and the CA relative to the kubeconfig", async () => {
    const user = { tokenFile: basename(server.file(ADMIN_TOKEN)) };
    await using q = await connectTo(server, { user, cluster: { "certificate-authority": basename(server.caFile) } });
    assert.equal(await q.election("unused").leader(CALL), null);
  });

  it("authenticates with a client certificate, and reloads the certificate when it is rotated", async () => {
    const [first, second] = [await authority.sign("first"), await authority.sign("second")];
    await grant(server, "first");
    await using q = await connectTo(server, { user: { "client-certificate": first.cert, "client-key": first.key } });
    copyFileSync(second.cert, first.cert);
    copyFileSync(second.key, first.key);
    await fails(q.election("unused").leader(CALL), "PERMISSION_DENIED", /User "second"/);
  });

  it("reuses an exec plugin's token, and runs the plugin again when the token is rejected", async () => {
    const user = plugin(`
      if [ -e runs ]; then token=${ADMIN_TOKEN}; else token=revoked; fi
      echo "$KUBERNETES_EXEC_INFO" >>runs
      printf '{"status":{"token":"%s"}}' $token`);
    await using q = await connectTo(server, { user });
    await q.lock("exec").run(async () => {}, CALL);
    const input =
      '{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","spec":{"interactive":false}}\n';
    assert.equal(readFileSync(join(home, "runs"), "utf8"), input.repeat(2));
  });

  it("applies a kubeconfig's impersonation and rejects its proxy-url, even if the Kubernetes client library drops both fields, as its version 1.0 does", async () => {
    class KubeConfig extends library.KubeConfig {
      override loadFromString(text: string): void {
        super.loadFromString(text.replace(/"(as|proxy-url)":/g, '"dropped":'));
      }
    }
    const old = { KubeConfig, loadYaml: library.loadYaml };
    const user = { token: ADMIN_TOKEN, as: "nobody" };
    const { headers } = await new Credentials(old, loadConfig(old, { kubeconfig: server.kubeconfig({ user }) })).get();
    assert.equal(headers["Impersonate-User"], "nobody");
    await fails(connectTo(server, { user }), "PERMISSION_DENIED", /forbidden to get/);
    const kubeconfig = server.kubeconfig({ cluster: { "proxy-url": `http://127.0.0.1:${server.port}` } });
    assert.throws(() => loadConfig(old, { kubeconfig }), { code: "CONFIG", message: /proxy-url/ });
  });

  it("reports why an exec plugin failed", async () => {
    await fails(connectTo(server, { user: plugin("echo log in first >&2; exit 1") }), "AUTH_FAILED", /log in first/);
    await fails(
      connectTo(server, { user: plugin(`echo ${SECRET}`) }),
      "AUTH_FAILED",
      /did not print an ExecCredential/,
    );
    await fails(
      connectTo(server, { user: { exec: { command: "./absent", args: [SECRET] } } }),
      "AUTH_FAILED",
      /absent ENOENT/,
    );
  });

  it("verifies the server's certificate unless verification is disabled", async () => {
    const cluster = { "certificate-authority": authority.cacert };
    await fails(connectTo(server, { cluster }), "UNAVAILABLE", /self-signed certificate/);
    await fails(connectTo(server, { cluster: { "tls-server-name": "other.test" } }), "UNAVAILABLE", /other\.test/);
    await using q = await connectTo(server, { cluster: { ...cluster, "insecure-skip-tls-verify": true } });
    assert.equal(await q.election("unused").leader(CALL), null);
  });

  it("rejects bad URLs, options and kubeconfigs without showing secrets", async () => {
    for (const url of [`kubernetes://127.0.0.1:${server.port}`, "kubernetes://default:1", "kubernetes://a_b"]) {
      await fails(namespaceOf(url), "INVALID_ARGUMENT", /namespace/);
    }
    const broken = `users:\n- user: {token: ${SECRET}\n  ]`;
    await fails(connectTo(server, {}, { kubeconfig: server.file(broken) }), "CONFIG", /invalid YAML near line/);
    await fails(connectTo(server, {}, { kubeconfig: broken }), "INVALID_ARGUMENT", /not its contents/);
    await fails(connectTo(server, {}, { sessionTtlMs: 500 }), "INVALID_ARGUMENT", /sessionTtlMs is 500.*2000/);
    await fails(connectTo(server, {}, { serviceAccountDir: home }), "INVALID_ARGUMENT", /cannot be combined/);
    await fails(connectTo(server, { context: { user: "typo" } }), "CONFIG", /user "typo"/);
    await fails(connectTo(server, { user: {} }), "PERMISSION_DENIED", /system:anonymous/);
    await fails(connectTo(server, { user: { "as-groups": ["a"] } }), "CONFIG", /as-groups/);
    const withPassword = `https://a:${SECRET}@127.0.0.1:${server.port}`;
    await fails(connectTo(server, { cluster: { server: withPassword } }), "CONFIG", /invalid server/);
    await fails(connectTo(server, { cluster: { "proxy-url": withPassword } }), "CONFIG", /proxy-url/);
  });
}
