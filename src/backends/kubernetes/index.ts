/** `quorate/kubernetes`: locks and leader elections on Kubernetes Leases, compatible with client-go's leader election. */

import type { CoordinationClient, WithStatus } from "../../client/coordination/interfaces.ts";
import { createClient } from "../../client/drivers/client.ts";
import { connectWithTimeout, DEFAULT_TTL_MS } from "../../client/drivers/connect.ts";
import { parseUrl } from "../../client/drivers/url.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { loadPeer } from "../../shared/node/peer-dependency.ts";
import { checkAccess } from "./access.ts";
import { Api } from "./api.ts";
import { KubernetesBackend } from "./backend.ts";
import { loadConfig } from "./config.ts";
import type { ClientLibrary } from "./library.ts";
import { type KubernetesOptions, OPTIONS } from "./options.ts";

export * from "../../client/drivers/public.ts";
export type { KubernetesOptions } from "./options.ts";

const NO_PORT = 0;
const NAMESPACE = is.matching(
  /^[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?$/,
  'at most 63 lowercase letters, digits and "-", as in kubernetes://default; the server\'s address comes from the kubeconfig',
);

/** A client for the locks and elections of one Kubernetes namespace. */
export interface KubernetesClient extends CoordinationClient {
  /** The namespace that holds the Leases. */
  readonly namespace: string;
}

/**
 * Connects to the cluster of the kubeconfig or pod, and checks the namespace and permissions. Needs the package
 * `@kubernetes/client-node`.
 *
 * Rotated token and certificate files take effect with the next request. An exec plugin runs again when its credential
 * expires or is rejected, and its first run counts towards `connectTimeoutMs`.
 *
 * @param url `kubernetes://NAMESPACE`, or `kubernetes://` for the namespace of the context or pod; optionally `?context=NAME`
 * @throws QuorateError `INVALID_ARGUMENT`, `CONFIG`, `UNAVAILABLE`, `AUTH_FAILED`, `PERMISSION_DENIED`, `NOT_FOUND`
 */
export async function connect(url: string | URL, options?: KubernetesOptions): Promise<WithStatus<KubernetesClient>> {
  const checked = checkOptions("connect", options, OPTIONS);
  const {
    hosts: [host],
    parameters,
  } = parseUrl(url, {
    schemes: { kubernetes: NO_PORT, k8s: NO_PORT },
    example: "kubernetes://default",
    parameters: ["context"],
    hostOptional: true,
  });
  const named = host && NAMESPACE(host.port === NO_PORT ? host.host : host.address, "connect", "the URL's namespace");
  const library = await loadPeer<ClientLibrary>("@kubernetes/client-node");
  const config = loadConfig(library, { context: parameters["context"], ...checked });
  const namespace = named ?? NAMESPACE(config.namespace ?? "default", "connect", `the namespace of ${config.source}`);
  const endpoint = `Kubernetes at ${config.cluster.server}`;
  const backend = await connectWithTimeout(endpoint, checked, async (ctx, note) => {
    const api = new Api(library, config);
    try {
      if (config.user.exec) note(new Error(`no response from the server, or from the exec plugin of ${config.source}`));
      await ctx.race(checkAccess(api, namespace, config.source));
      return new KubernetesBackend(api, endpoint, namespace, checked.sessionTtlMs ?? DEFAULT_TTL_MS);
    } catch (error) {
      api.close();
      throw error;
    }
  });
  return Object.assign(createClient(backend, checked.logger), { namespace });
}
