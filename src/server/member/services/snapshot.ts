/** etcdserverpb.Maintenance/Snapshot: streams this member's state, no faster than the client reads. Needs no quorum. */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import { SnapshotRequestSchema, SnapshotResponseSchema } from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import type { Keyspace } from "../../state-machine/keyspace.ts";
import type { Method, StreamCall } from "../grpc-listener.ts";
import { decodeMessage, encodeMessage, errorFor } from "../messages.ts";
import { installed, linearize, type ServiceContext } from "../service-context.ts";
import { type SnapshotPiece, snapshotPieces } from "../snapshot-file.ts";
import type { Startup } from "../startup.ts";
import { ETCD_CLUSTER_VERSION } from "../version.ts";

const PATH = "/etcdserverpb.Maintenance/Snapshot";

export interface SnapshotOptions {
  /**
   * Returns the state rebuilt from the whole recovered log if the member has had no leader since it started, or null to
   * send the applied state. See unconfirmed-log.ts.
   */
  readonly unconfirmedState?: () => Promise<Keyspace | null>;
  /** Absent when a server is started on a bare replica, which answers at once. */
  readonly startup?: Startup;
}

export function snapshotMethod(context: ServiceContext, options: SnapshotOptions): Method {
  return {
    kind: "serverStream",
    path: PATH,
    handle(request, call) {
      decodeMessage(SnapshotRequestSchema, request);
      send(context, options, call).catch((error: unknown) => call.end(errorFor(error)));
    },
  };
}

async function send(
  { replica, view, clock, access }: ServiceContext,
  { unconfirmedState, startup }: SnapshotOptions,
  call: StreamCall,
): Promise<void> {
  // With a quorum, the snapshot contains every acknowledged write. Without a quorum, the local state is the best
  // available.
  const isCurrent =
    view.hasLeader &&
    (await linearize(replica).then(
      () => true,
      () => false,
    ));
  // Check access again, because the check on arrival may have run before this member applied a change to the roles.
  access.check(PATH, null, call);
  if (!isCurrent && replica.status().engine.untrusted) throw lostData();
  const rebuilt = (await unconfirmedState?.()) ?? null;
  while (rebuilt === null && !replica.keyspace.hasData) await installed(replica);
  const keyspace = rebuilt ?? replica.keyspace;
  if (!isCurrent && startup?.stage === "incomplete" && (rebuilt === null || startup.wasEmpty))
    throw etcdErrors.noLeader();
  // A member that is still joining has only partial state, which must not be served as a backup.
  if (keyspace.members.get(replica.memberId) === null) throw etcdErrors.noLeader();

  let wake = (): void => undefined;
  call.onDrain(() => wake());
  call.onCancel(() => wake());
  for (const piece of snapshotPieces(keyspace, clock.wallClock())) {
    if (call.cancelled) return;
    await new Promise<void>((resolve) => {
      wake = (): void => clock.soon(resolve);
      if (piece === null || call.write(encodePiece(piece))) wake();
    });
  }
  call.end();
}

/**
 * Creates the error for a member that has lost data. Its status is UNAVAILABLE, so that clients try their next
 * endpoint.
 */
function lostData(): QuorateError {
  const message =
    "this member has lost data that no leader has restored yet: use another member, or stop all members and run quorate repair DIR... --output NEW_DIR";
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
}

function encodePiece({ blob, remaining }: SnapshotPiece): Uint8Array {
  return encodeMessage(SnapshotResponseSchema, {
    blob,
    remainingBytes: BigInt(remaining),
    version: ETCD_CLUSTER_VERSION,
  });
}
