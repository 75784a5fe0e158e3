/** Helpers that connect clients to a test's own API server. */
import { connect, type KubernetesClient, type KubernetesOptions } from "../../../src/backends/kubernetes/index.ts";
import type { ApiServer, KubeconfigFields } from "./server.ts";

export const LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

/** Timeouts that are long enough not to expire on a stalled machine. */
export const LONG_LIMITS = { sessionTtlMs: 120_000, connectTimeoutMs: 60_000 };
export const CALL = { timeoutMs: 60_000 };

export function connectTo(
  server: ApiServer,
  fields: KubeconfigFields = {},
  options: KubernetesOptions = {},
): Promise<KubernetesClient> {
  return connect("kubernetes://", { ...LONG_LIMITS, kubeconfig: server.kubeconfig(fields), ...options });
}

/** Returns the kubeconfig fields for a connection through a proxy. */
export function through({ port }: { readonly port: number }): KubeconfigFields {
  return { cluster: { server: `https://127.0.0.1:${port}` } };
}
