/** A Kubernetes namespace for one scenario, with a working directory in which the manual's commands run. */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { V1Pod } from "@kubernetes/client-node";
import { eventually } from "../../support/eventually.ts";
import { output } from "../../support/programs.ts";
import { blocksOf, ROOT } from "./manual.ts";

function variable(name: string): string {
  return process.env[name] ?? assert.fail(`${name} is not set: run this file with in-cluster.sh or with-kubernetes.sh`);
}

export const RUN: string = variable("RUN");
export const NODES: readonly string[] = variable("NODES").split(" ");

export interface Version {
  /** The tag of its image. */
  readonly tag: string;
  readonly chart: string;
  /** The folder with the package of its image. */
  readonly image: string;
}

function versionOf(checkout: string, image: string): Version {
  return { tag: basename(image).split("-")[1], chart: join(checkout, "deploy/helm/quorate"), image };
}

export const CURRENT: Version = versionOf(ROOT, variable("IMAGE"));
/** The latest release. */
export const RELEASED: Version = versionOf(variable("RELEASED_CHECKOUT"), variable("RELEASED_IMAGE"));
export const WAIT = { withinMs: 60_000, everyMs: 1_000 };
/** Lets several releases fit on the nodes. The limits stay as they are. */
export const SMALL_REQUESTS = { resources: { requests: { cpu: "100m", memory: "128Mi" } } };

const TIMEOUT_MS = 600_000;

export class Namespace {
  readonly name: string;
  /** The working directory of all commands. Its `deploy` is the checkout's. */
  readonly directory: string;
  readonly #kubeconfig: string;

  constructor(name: string, user = "administrator") {
    this.name = name;
    this.directory = join(RUN, "scenarios", name);
    this.#kubeconfig = join(this.directory, `${user}.kubeconfig`);
  }

  async create(): Promise<void> {
    mkdirSync(this.directory, { recursive: true });
    symlinkSync(join(ROOT, "deploy"), join(this.directory, "deploy"));
    this.#writeKubeconfig();
    await this.kubectl("create", "namespace", this.name);
    await this.kubectl("label", "namespace", this.name, "pod-security.kubernetes.io/enforce=restricted");
    await eventually("the service account exists", () => this.kubectl("get", "serviceaccount/default"), WAIT);
  }

  /** Returns this namespace for a user who has only the first Role that the manual prints. */
  async deployer(): Promise<Namespace> {
    const file = this.write("role.yaml", blocksOf("Permissions", "yaml")[0]);
    const { kind, metadata } = JSON.parse(await this.kubectl("create", `--filename=${file}`, "--output=json"));
    assert.equal(kind, "Role");
    await this.kubectl("create", "rolebinding", "deployer", `--role=${metadata.name}`, "--user=deployer");
    const deployer = new Namespace(this.name, "deployer");
    deployer.#writeKubeconfig({ as: "deployer" });
    return deployer;
  }

  #writeKubeconfig(impersonation: { as?: string } = {}): void {
    const config = JSON.parse(readFileSync(variable("KUBECONFIG"), "utf8"));
    config.contexts[0].context.namespace = this.name;
    Object.assign(config.users[0].user, impersonation);
    writeFileSync(this.#kubeconfig, JSON.stringify(config), { mode: 0o600 });
  }

  /** Deletes the namespace, and makes its volumes available again. */
  async delete(): Promise<void> {
    await this.kubectl("delete", "namespace", this.name);
    for (const { metadata, spec } of (await this.get("persistentvolumes")).items) {
      if (spec.claimRef?.namespace !== this.name) continue;
      rmSync(spec.local.path, { recursive: true });
      mkdirSync(join(spec.local.path, "lost+found"), { recursive: true });
      await this.kubectl("patch", `persistentvolume/${metadata.name}`, '--patch={"spec":{"claimRef":null}}');
    }
    rmSync(this.directory, { recursive: true });
  }

  /** Resolves with the standard output. If the command fails, the error's message has both outputs. */
  async run(...argv: string[]): Promise<string> {
    const env = { KUBECONFIG: this.#kubeconfig };
    return (await output("env", [`--chdir=${this.directory}`, ...argv], { env, timeoutMs: TIMEOUT_MS })).trim();
  }

  kubectl = (...args: string[]): Promise<string> => this.run("kubectl", ...args);
  helm = (...args: string[]): Promise<string> => this.run("helm", ...args);
  /** Runs the `quorate` command in a member's pod. */
  exec = (pod: string, ...args: string[]): Promise<string> => this.kubectl("exec", pod, "--", "quorate", ...args);
  get = async (...args: string[]) => JSON.parse(await this.kubectl("get", ...args, "--output=json"));

  /** Writes a file in the working directory, and returns its name. */
  write(name: string, text: string): string {
    writeFileSync(join(this.directory, name), text, { mode: 0o600 });
    return name;
  }

  /**
   * Runs commands from the manual, and stops at the first that fails. DNS names in the namespace `default` become names in
   * this one, and each key of `placeholders` that is a whole word becomes its value.
   */
  async shell(commands: string, placeholders: Record<string, string> = {}): Promise<string> {
    let script = commands.replaceAll(".default.svc", `.${this.name}.svc`);
    for (const [word, value] of Object.entries(placeholders)) {
      script = script.replaceAll(new RegExp(`\\b${RegExp.escape(word)}\\b`, "g"), () => value);
    }
    // The image is already built, and the cluster has no registry: a push gives the nodes' image that name.
    const tag = `on-node $node ctr -n k8s.io images tag --force "docker.io/library/\${2##*/}" "$2"`;
    const docker = `docker() { [ "$1" = build ] || for node in $NODES; do ${tag}; done; }`;
    return await this.run("bash", "-euo", "pipefail", "-c", `${docker}\n${script}`);
  }

  /** Runs all shell blocks under a heading of docs/cluster/kubernetes.md. To run one, pass an item of `blocksOf()` to `shell()`. */
  follow(heading: string, placeholders: Record<string, string> = {}): Promise<string> {
    return this.shell(blocksOf(heading).join(""), placeholders);
  }

  /** Installs the release `quorate` with `SMALL_REQUESTS`, and without TLS unless `values` has it. Waits for its pods, and returns Helm's notes. */
  async install(values: object = {}, version = CURRENT): Promise<string> {
    if (version !== CURRENT) await importImage(version);
    const base = { ...SMALL_REQUESTS, ...(!values.tls?.enabled && { insecure: true }) };
    const files = [base, values].map((one, at) => this.write(`values-${at}.json`, JSON.stringify(one)));
    const notes = await this.helm("install", "quorate", version.chart, ...files.map((file) => `--values=${file}`));
    await this.rolledOut();
    return notes;
  }

  /** Waits until all pods have the current template and are ready. */
  async rolledOut(workload = "statefulset/quorate"): Promise<void> {
    await this.kubectl("rollout", "status", workload, "--timeout=480s");
  }

  /** The members' pods, in order of their names. */
  async members(release = "quorate"): Promise<V1Pod[]> {
    const selector = `app.kubernetes.io/instance=${release},app.kubernetes.io/component=member`;
    return (await this.get("pods", `--selector=${selector}`)).items;
  }

  /** The members' pods, the leader's first. */
  leaderFirst(): Promise<V1Pod[]> {
    const find = async (): Promise<V1Pod[]> => {
      const pods = await this.members();
      for (const pod of pods) {
        const metrics = await (await fetch(`http://${pod.status.podIP}:2381/metrics`)).text();
        if (/^etcd_server_is_leader 1$/m.test(metrics)) return [pod, ...pods.filter((other) => other !== pod)];
      }
      return assert.fail("no member leads");
    };
    return eventually("a member leads", find, WAIT);
  }

  /** The address that the manual gives to clients. */
  endpoint(release = "quorate"): string {
    return `${release}-peers.${this.name}.svc.cluster.local:2379`;
  }

  /** The pods' states, recent events and the end of each log. */
  async describe(): Promise<string> {
    const logs = "for pod in $(kubectl get pods -o name); do kubectl logs --prefix --tail=40 $pod || true; done";
    return await this.shell(`kubectl get pods -o wide; kubectl events | tail -n 25; ${logs}`);
  }
}

async function importImage({ tag, image }: Version): Promise<void> {
  for (const node of NODES) {
    const images = (...args: string[]): Promise<string> =>
      output("on-node", [node, "ctr", "--namespace=k8s.io", "images", ...args], { timeoutMs: TIMEOUT_MS });
    const names = await images("list", "--quiet");
    if (!names.includes(`docker.io/library/quorate:${tag}\n`)) await images("import", `${image}.tar`);
  }
}
