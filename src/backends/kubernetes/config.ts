/**
 * Finds the cluster, user and default namespace, by kubectl's rules. The client library's `loadFromDefault` does not
 * follow them: it falls back to localhost:8080, merges files differently, and ignores `tokenFile`.
 */
import { existsSync, readFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { homedir } from "node:os";
import { basename, delimiter, dirname, join, resolve } from "node:path";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { describe } from "../../shared/arguments/describe.ts";
import { hideKeyText } from "../../shared/arguments/secret-text.ts";
import type { ClientLibrary, Cluster, KubeConfig, User } from "./library.ts";
import type { KubernetesOptions } from "./options.ts";

const SERVICE_ACCOUNT_DIR = "/var/run/secrets/kubernetes.io/serviceaccount";
const UNSUPPORTED_USER_FIELDS = ["as-groups", "as-uid", "as-user-extra"];

export interface ClusterConfig {
  /** The origin of this configuration, for error messages, such as `context "prod" of /home/a/.kube/config`. */
  readonly source: string;
  readonly cluster: Cluster;
  readonly user: User;
  readonly tokenFile: string | undefined;
  /** The user to impersonate, from the `as` field of the kubeconfig's user. */
  readonly impersonatedUser?: string | undefined;
  readonly namespace: string | undefined;
}

interface ExecPlugin {
  readonly apiVersion?: string;
  readonly command?: string;
  readonly env?: readonly object[] | null;
  readonly provideClusterInfo?: boolean;
}

type Fields = Readonly<Record<string, unknown>>;

/**
 * The kubeconfig's entries as written in the file, including fields that some or all versions of the client library
 * drop.
 */
interface RawConfig {
  readonly clusters?: readonly { readonly name: string; readonly cluster?: Fields }[] | null;
  readonly users?: readonly { readonly name: string; readonly user?: Fields }[] | null;
}

interface ConfigFile {
  readonly path: string;
  readonly parsed: KubeConfig;
  readonly raw: RawConfig;
}

export function loadConfig(library: ClientLibrary, options: KubernetesOptions): ClusterConfig {
  const { kubeconfig, context, serviceAccountDir } = options;
  if (serviceAccountDir !== undefined) {
    if (kubeconfig === undefined && context === undefined) return inCluster(serviceAccountDir);
    throw invalidArgument("connect: serviceAccountDir cannot be combined with kubeconfig or context: remove one");
  }
  const named =
    kubeconfig === undefined ? (process.env["KUBECONFIG"] ?? "").split(delimiter).filter(Boolean) : [kubeconfig];
  const paths = named.length > 0 ? named : [join(homedir(), ".kube", "config")];
  const files = paths.filter((path) => existsSync(path)).map((path) => parse(library, resolve(path)));
  if (files.length > 0) return select(files, context);
  const absent = `there is no kubeconfig at ${hideKeyText(paths.join(" or "))}`;
  const remedy = "set KUBECONFIG or the kubeconfig option to an existing file";
  if (named.length > 0 || context !== undefined) throw badConfig(`${absent}: ${remedy}`);
  if (process.env["KUBERNETES_SERVICE_HOST"]) return inCluster(SERVICE_ACCOUNT_DIR);
  throw badConfig(`${absent}, and KUBERNETES_SERVICE_HOST is not set: ${remedy}, or run in a pod`);
}

function inCluster(directory: string): ClusterConfig {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  const server = `https://${isIPv6(host ?? "") ? `[${host}]` : host}:${port}`;
  if (!host || !port || !URL.canParse(server)) {
    const found = `KUBERNETES_SERVICE_HOST is ${describe(host)} and KUBERNETES_SERVICE_PORT is ${describe(port)}`;
    throw badConfig(`${found}: set them to the API server's address, or use a kubeconfig`);
  }
  const mounted = (name: string): string => {
    const path = resolve(directory, name);
    if (existsSync(path)) return path;
    throw badConfig(`${path} does not exist: set automountServiceAccountToken: true on the pod, or use a kubeconfig`);
  };
  const namespaceFile = join(directory, "namespace");
  return {
    source: `the service account in ${directory}`,
    tokenFile: mounted("token"),
    cluster: { name: "in-cluster", server, caFile: mounted("ca.crt"), skipTLSVerify: false },
    user: { name: "service-account" },
    namespace: existsSync(namespaceFile) ? readFileSync(namespaceFile, "utf8").trim() : undefined,
  };
}

function parse(library: ClientLibrary, path: string): ConfigFile {
  try {
    const text = readFileSync(path, "utf8");
    const parsed = new library.KubeConfig();
    if (text.trim() === "") return { path, parsed, raw: {} };
    // An incomplete entry matters only if the selected context refers to it.
    parsed.loadFromString(text, { onInvalidEntry: "filter" });
    parsed.makePathsAbsolute(dirname(path));
    return { path, parsed, raw: library.loadYaml<RawConfig>(text) };
  } catch (error) {
    // Omit the original message, because a YAML error quotes the surrounding lines, which may contain a token.
    const { mark, code } = error as { mark?: { line: number }; code?: string };
    const why = mark ? `invalid YAML near line ${mark.line + 1}` : (code ?? "not a kubeconfig");
    throw badConfig(`cannot read the kubeconfig ${path} (${why}): check it with kubectl config view`);
  }
}

/** Resolves a context from the kubeconfig files. If several files define the same entry, the first one wins. */
function select(files: readonly ConfigFile[], wanted: string | undefined): ClusterConfig {
  const paths = files.map(({ path }) => path).join(delimiter);
  const find = <T extends { name: string }>(
    kind: string,
    name: string,
    list: (from: KubeConfig) => T[],
  ): [T, ConfigFile] => {
    const entries = files.flatMap((file) => list(file.parsed).map((entry): [T, ConfigFile] => [entry, file]));
    const found = entries.find(([entry]) => entry.name === name);
    if (found !== undefined) return found;
    const others = entries.map(([entry]) => `, or use ${describe(entry.name)}`).join("");
    throw badConfig(`the kubeconfig ${paths} has no valid ${kind} ${describe(name)}: add it${others}`);
  };
  const name = wanted ?? files.map(({ parsed }) => parsed.currentContext).find(Boolean);
  if (name === undefined)
    throw badConfig(`the kubeconfig ${paths} has no current-context: add ?context=NAME to the URL`);
  const [context, { path }] = find("context", name, (from) => from.contexts);
  const [cluster, { raw }] = find("cluster", context.cluster, (from) => from.clusters);
  const source = `context ${describe(name)} of ${path}`;
  const unsupported = (field: string): QuorateError =>
    badConfig(`${source} sets ${field}, which is not supported: remove it, or connect through kubectl proxy`);
  const writtenCluster = raw.clusters?.find((entry) => entry.name === cluster.name)?.cluster;
  if (writtenCluster?.["proxy-url"]) throw unsupported("proxy-url");
  if (!/^https?:\/\/[^@?#]+$/.test(cluster.server) || !URL.canParse(cluster.server)) {
    throw badConfig(`${source} has an invalid server: give a URL such as https://host:6443, without credentials`);
  }
  const anonymous = {
    source,
    cluster,
    namespace: context.namespace,
    user: { name: "anonymous" },
    tokenFile: undefined,
  };
  // Credentials are sent without TLS only if the kubeconfig opts out of verification.
  if (!context.user || (cluster.server.startsWith("http:") && !cluster.skipTLSVerify)) return anonymous;

  const [user, file] = find("user", context.user, (from) => from.users);
  const written = file.raw.users?.find((entry) => entry.name === user.name)?.user ?? {};
  for (const field of UNSUPPORTED_USER_FIELDS) if (written[field]) throw unsupported(field);
  const folder = dirname(file.path);
  const { tokenFile, as } = written;
  if (as && typeof as !== "string") throw badConfig(`${source} sets "as" to ${describe(as)}: give a quoted username`);
  return {
    ...anonymous,
    user: user.exec ? { ...user, exec: completePlugin(user.exec, folder, cluster) } : user,
    tokenFile: typeof tokenFile === "string" && tokenFile !== "" ? resolve(folder, tokenFile) : undefined,
    impersonatedUser: typeof as === "string" ? as : undefined,
  };
}

/** Adds what the library omits: the plugin's input, and resolving its command relative to the kubeconfig. */
function completePlugin(plugin: ExecPlugin, folder: string, cluster: Cluster): ExecPlugin {
  const { apiVersion, command = "", env, provideClusterInfo } = plugin;
  const info = { server: cluster.server, "certificate-authority-data": cluster.caData };
  const spec = { interactive: false, cluster: provideClusterInfo ? info : undefined };
  const value = JSON.stringify({ apiVersion, kind: "ExecCredential", spec });
  return {
    ...plugin,
    command: basename(command) === command ? command : resolve(folder, command),
    env: [...(env ?? []), { name: "KUBERNETES_EXEC_INFO", value }],
  };
}

function badConfig(message: string): QuorateError {
  return new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}
