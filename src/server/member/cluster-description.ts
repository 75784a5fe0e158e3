/**
 * Encodes the cluster description that a member sends in response to a peer's query. The format is JSON, with IDs as
 * decimal strings.
 */
import { type ClusterDescription, DEFAULT_ENGINE, type Responder } from "./bootstrap.ts";

export function encodeDescription({ clusterId, engine, members, removed, responder }: ClusterDescription): Uint8Array {
  const text = JSON.stringify({
    clusterId: clusterId.toString(),
    engine,
    members: members.map((member) => ({ ...member, id: member.id.toString() })),
    removed: removed.map(String),
    responder: responder && { ...responder, id: String(responder.id), bootstrapId: String(responder.bootstrapId) },
  });
  return new TextEncoder().encode(text);
}

function decodeResponder(value: unknown): Responder {
  const { id, bootstrapId, appliedIndex, state } = value as Record<string, unknown>;
  const { revision, peerUrls } = (state ?? {}) as Record<string, unknown>;
  return {
    id: BigInt(String(id)),
    bootstrapId: BigInt(String(bootstrapId)),
    appliedIndex: Number(appliedIndex),
    ...(typeof revision === "number" && typeof peerUrls === "string" && { state: { revision, peerUrls } }),
  };
}

/** Decodes a cluster description. Returns null if the bytes are not a valid description. */
export function decodeDescription(bytes: Uint8Array): ClusterDescription | null {
  try {
    const value = JSON.parse(new TextDecoder().decode(bytes)) as Record<string, unknown>;
    const members = (value["members"] as Record<string, unknown>[]).map((member) => ({
      id: BigInt(String(member["id"])),
      name: String(member["name"]),
      peerUrls: (member["peerUrls"] as unknown[]).map(String),
      clientUrls: (member["clientUrls"] as unknown[]).map(String),
      isLearner: member["isLearner"] === true,
    }));
    const removed = (value["removed"] as unknown[]).map((id) => BigInt(String(id)));
    // A member that omits `engine` supports only the default engine.
    const engine = typeof value["engine"] === "string" ? value["engine"] : DEFAULT_ENGINE;
    const responder = value["responder"] === undefined ? {} : { responder: decodeResponder(value["responder"]) };
    return { clusterId: BigInt(String(value["clusterId"])), engine, members, removed, ...responder };
  } catch {
    return null;
  }
}
