import type { ReplicaOptions } from "./options.ts";
import type { Operation, PeerRpc } from "./peer-rpc.ts";

/**
 * Requests a number from every other member, including learners, and resolves to the lowest, or to Infinity if there
 * are no peers. An invalid response counts as 0. Rejects if a member does not respond.
 */
export async function lowestOfPeers(
  { engine, memberId, callTimeoutMs }: ReplicaOptions,
  rpc: PeerRpc,
  operation: Operation,
): Promise<number> {
  const { voters, outgoing, learners } = engine.status.membership;
  const peers = [...new Set([...voters, ...outgoing, ...learners])].filter((id) => id !== memberId);
  const responses = await Promise.all(peers.map((id) => rpc.call(id, operation, null, callTimeoutMs)));
  return Math.min(...responses.map((value) => (Number.isInteger(value) ? Number(value) : 0)));
}
