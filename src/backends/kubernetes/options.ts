import { BACKEND, type BackendOptions } from "../../client/drivers/connect.ts";
import type { Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";

/**
 * The minimum session TTL. A holder considers its lock lost more than a second before the TTL ends, and needs time to
 * renew before that.
 */
export const MIN_TTL_MS = 2_000;

/** Options of `connect` for Kubernetes. `sessionTtlMs` must be at least 2000, and is rounded up to whole seconds. */
export interface KubernetesOptions extends BackendOptions {
  /**
   * The path of a kubeconfig. Default: the files in `KUBECONFIG`, of which at least one must exist, else
   * `~/.kube/config`, else the pod's service account, with `KUBERNETES_SERVICE_HOST` and `KUBERNETES_SERVICE_PORT`.
   */
  readonly kubeconfig?: string | undefined;
  /** The kubeconfig context. Default: the URL's `context` parameter, else `current-context`. */
  readonly context?: string | undefined;
  /** Selects the in-cluster configuration, with the files `token`, `ca.crt` and `namespace` of this directory. */
  readonly serviceAccountDir?: string | undefined;
}

export const OPTIONS: Spec<KubernetesOptions> = {
  ...BACKEND,
  sessionTtlMs: is.number(MIN_TTL_MS, MAX_TIMER_MS),
  kubeconfig: is.secret(is.matching(/^[^{\n][^\n]*$/, "a path"), "the path of a kubeconfig file, not its contents"),
  context: is.nonEmptyText,
  serviceAccountDir: is.nonEmptyText,
};
