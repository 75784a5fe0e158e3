/** Translates HTTP responses. Only a Kubernetes `Status` says anything about a Lease: the rest come from proxies. */

import { authFailed, permissionDenied, unavailable } from "../../client/drivers/errors.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { ClusterConfig } from "./config.ts";

export interface ApiObject {
  readonly kind: string;
  /** The fields of a `Status`. */
  readonly message?: string;
  readonly details?: { readonly kind?: string };
}

/** Parses a response body. Returns null if it is not a Kubernetes object. */
export function objectOf(body: string): ApiObject | null {
  try {
    const object = JSON.parse(body) as ApiObject | null;
    return typeof object?.kind === "string" ? object : null;
  } catch {
    return null;
  }
}

/** Returns the error for a response that a proxy, a load balancer or the server's rate limiter sent. */
export function foreignResponse({ cluster, source }: ClusterConfig, status: number): QuorateError {
  if (status === 429) return unavailable(`Kubernetes at ${cluster.server} is limiting the request rate (HTTP 429)`);
  const problem = `${cluster.server} does not respond like a Kubernetes API server (HTTP ${status})`;
  return unavailable(`${problem}: check ${source}, and any proxy or load balancer in front of the server`);
}

/** Converts an error response of the API server. */
export function refusal(config: ClusterConfig, status: number, response: ApiObject | null): QuorateError {
  const { message = "no details", details } = response ?? {};
  const summary = `Kubernetes at ${config.cluster.server} responded with HTTP ${status} (${message})`;
  if (status === 401) return authFailed(`${summary}: check the credentials of ${config.source}`);
  if (status === 403) return permissionDenied(`${summary}: check the permissions of ${config.source}`);
  if (status === 409) return new QuorateError("CONFLICT", GrpcStatus.aborted, summary, { retryable: true });
  if (status === 404 && details?.kind === "leases") {
    return new QuorateError("KEY_NOT_FOUND", GrpcStatus.invalidArgument, summary);
  }
  if (status === 404 && details?.kind === "namespaces") {
    const remedy = "create the namespace, or name another in the URL";
    return new QuorateError("NOT_FOUND", GrpcStatus.notFound, `${summary}: ${remedy}`);
  }
  // Any other 404 is about the path, which a server that is starting does not serve yet. 410 means that a watch's
  // starting version is too old.
  if ([404, 408, 410, 429].includes(status) || status >= 500) return unavailable(summary);
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, summary);
}
