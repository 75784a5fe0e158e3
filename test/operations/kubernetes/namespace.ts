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
/** A version's chart, and the folder with the package of its image. */
export const CURRENT = { chart: join(ROOT, "deploy/helm/quorate"), image: variable("IMAGE") };
export const RELEASED = { chart: join(variable("RELEASED"), "deploy/helm/quorate"), image: variable("RELEASED_IMAGE") };
export const WAIT = { withinMs: 60_000, everyMs: 1_000 };
/** Lets several releases fit on the node. The limits stay as they are. */
export const SMALL_REQUESTS = { resources: { requests: { cpu: "100m", memory: "128Mi" } } };

const TIMEOUT_MS = 600_000;

export class Namespace {
  readonly name: string;
  /** The working directory of all commands. Its `deploy` is the checkout's. */
  readonly directory: string;

  constructor(name: string) {
    this.name = name;
    this.directory = join(RUN, "scenarios", name);
  }

  async create(): Promise<void> {
    mkdirSync(this.directory, { recursive: true });
    symlinkSync(join(ROOT, "deploy"), join(this.directory, "deploy"));
    const config = JSON.parse(readFileSync(variable("KUBECONFIG"), "utf8"));
    config.contexts[0].context.namespace = this.name;
    this.write("kubeconfig", JSON.stringify(config));
    await this.kubectl("create", "namespace", this.name);
    await this.kubectl("label", "namespace", this.name, "pod-security.kubernetes.io/enforce=restricted");
    await eventually("the service account exists", () => this.kubectl("get", "serviceaccount/default"), WAIT);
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
    const env = { KUBECONFIG: join(this.directory, "kubeconfig") };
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
    // The image is already built, and the cluster has no registry: a push gives the node's image that name.
    const docker = `docker() { [ "$1" = build ] || ctr -n k8s.io images tag --force "docker.io/library/\${2##*/}" "$2"; }`;
    return await this.run("bash", "-euo", "pipefail", "-c", `${docker}\n${script}`);
  }

  /** Runs all shell blocks under a heading of docs/kubernetes.md. To run one, pass an item of `blocksOf()` to `shell()`. */
  follow(heading: string, placeholders: Record<string, string> = {}): Promise<string> {
    return this.shell(blocksOf(heading).join(""), placeholders);
  }

  /** Installs the release `quorate` with `SMALL_REQUESTS`, waits for its pods, and returns Helm's notes. */
  async install(values: object = {}, version = CURRENT): Promise<string> {
    if (version !== CURRENT) await importImage(version.image);
    const files = [SMALL_REQUESTS, values].map((one, at) => this.write(`values-${at}.json`, JSON.stringify(one)));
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

async function importImage(image: string): Promise<void> {
  const [, version] = basename(image).split("-");
  const images = await output("ctr", ["--namespace=k8s.io", "images", "list", "--quiet"]);
  if (images.includes(`docker.io/library/quorate:${version}\n`)) return;
  await output("ctr", ["--namespace=k8s.io", "images", "import", `${image}.tar`], { timeoutMs: TIMEOUT_MS });
}
