/** Supports a datacenter other than the agent's own, to which the agent forwards requests. */

import { permissionDenied } from "../../client/drivers/errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ApiOptions, ConsulApi } from "./api.ts";

/** @throws QuorateError INVALID_ARGUMENT if the agent does not know the client's datacenter */
export async function assertKnownDatacenter(api: ConsulApi, options: ApiOptions): Promise<void> {
  const { value = [] } = await api.request<string[]>("GET", "catalog/datacenters", { ...options, local: true });
  // A server that is starting lists none.
  if (value.length === 0 || value.includes(api.datacenter ?? "")) return;
  throw invalidArgument(
    `connect: Consul does not know the datacenter ${JSON.stringify(api.datacenter)}: use one of ${JSON.stringify(value)}`,
  );
}

/** Whether the client's datacenter is not the agent's. It compares their servers, which needs no permission. */
export async function isRemote(api: ConsulApi, agent: string): Promise<boolean> {
  if (api.datacenter === undefined) return false;
  const serversOf = async (local: boolean): Promise<string[]> =>
    (await api.request<string[]>("GET", "status/peers", { agent, local, background: true })).value ?? [];
  const [own, target] = await Promise.all([serversOf(true), serversOf(false)]);
  return own.length > 0 && !own.some((server) => target.includes(server));
}

/** Returns a healthy server of the client's datacenter. A session needs a node there, and the agent is none. */
export async function remoteNode(api: ConsulApi): Promise<string> {
  const options = { query: { passing: "" }, background: true };
  const { value } = await api.request<{ Node: { Node: string } }[]>("GET", "health/service/consul", options);
  const node = value?.[0]?.Node.Node;
  if (node !== undefined) return node;
  throw permissionDenied(
    `a session in the datacenter ${JSON.stringify(api.datacenter)} needs a node there, but Consul lists no healthy server: grant the ACL token "read" on service "consul" and node_prefix ""`,
  );
}
