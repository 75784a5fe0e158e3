/** The part of `@kubernetes/client-node` in use, declared here so that the published types do not depend on it. */
import type { RequestOptions } from "node:https";

export interface Cluster {
  readonly name: string;
  readonly server: string;
  readonly skipTLSVerify: boolean;
  readonly caFile?: string;
  readonly caData?: string;
}

export interface User {
  readonly name: string;
  readonly exec?: unknown;
}

export interface KubeConfig {
  readonly clusters: Cluster[];
  readonly users: User[];
  readonly contexts: { name: string; cluster: string; user?: string; namespace?: string }[];
  readonly currentContext: string | undefined;
  loadFromString(text: string, options: { onInvalidEntry: "filter" }): void;
  loadFromClusterAndUser(cluster: Cluster, user: User): void;
  makePathsAbsolute(directory: string): void;
  applyToHTTPSOptions(options: RequestOptions): Promise<void>;
}

export interface ClientLibrary {
  readonly KubeConfig: new () => KubeConfig;
  loadYaml<T>(text: string): T;
}
