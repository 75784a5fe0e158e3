/** The client that backup and restore use for administrative calls that `Store` does not provide. */
import { type GrpcStatus, QuorateError } from "../../errors.ts";
import type { ClusterClient } from "../client/client.ts";

export interface Admin {
  readonly client: Pick<ClusterClient, "call">;
  readonly warn: (message: string) => void;
}

export function hasStatus(error: unknown, status: GrpcStatus): boolean {
  return error instanceof QuorateError && error.status === status;
}

/** Resolves with null if the call fails with one of these statuses. */
export function nullOn<T>(call: Promise<T>, ...statuses: readonly GrpcStatus[]): Promise<T | null> {
  return call.catch((error: unknown) => {
    if (statuses.some((status) => hasStatus(error, status))) return null;
    throw error;
  });
}
