/**
 * etcdserverpb.Lease. Grants and revocations go through the log. Renewals and remaining TTLs are handled by the leader,
 * and are not logged.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Random } from "../../../environment.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import {
  LeaseGrantRequestSchema,
  LeaseGrantResponseSchema,
  LeaseLeasesRequestSchema,
  LeaseLeasesResponseSchema,
  LeaseRevokeRequestSchema,
  LeaseRevokeResponseSchema,
  LeaseTimeToLiveRequestSchema,
  LeaseTimeToLiveResponseSchema,
} from "../../../shared/wire/gen/etcdserverpb/lease_pb.ts";
import type { LeaseId, ResponseHeader } from "../../../shared/wire/kv.ts";
import { decodeKeepAliveRequest, encodeKeepAliveResponse } from "../../../shared/wire/lease-codec.ts";
import { isPrivateSession } from "../../../shared/wire/private-session.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import { LEASE_BYTES } from "../../state-machine/leases.ts";
import { subjectFields } from "../access/audit-fields.ts";
import type { BidiCall, Method } from "../grpc-listener.ts";
import { errorFor, unaryMethod } from "../messages.ts";
import type { QuotaGuard } from "../quota.ts";
import { execute, installed, linearize, type ServiceContext } from "../service-context.ts";

/** etcd's maximum lease TTL, in seconds. */
const MAX_TTL = 9_000_000_000n;
/**
 * Maximum number of renewals in flight per stream. At this limit the stream stops reading requests until some complete.
 */
const MAX_RENEWALS_IN_FLIGHT = 256;

export function leaseMethods(context: ServiceContext, space: QuotaGuard): Method[] {
  const { replica, view, random, limits, access } = context;
  return [
    unaryMethod(
      "/etcdserverpb.Lease/LeaseGrant",
      LeaseGrantRequestSchema,
      LeaseGrantResponseSchema,
      async ({ TTL, ID }, call) => {
        if (TTL > MAX_TTL) throw etcdErrors.leaseTtlTooLarge();
        space.check(LEASE_BYTES);
        const ttl = Math.max(Number(TTL), limits.minLeaseTtlSeconds);
        // If the client gives no ID, one is generated before the proposal, so that all members apply the same one.
        const id = ID === 0n ? generateId(random) : ID;
        const result = await execute(
          replica,
          access.callerOf(call).sign(encodeCommand({ type: "leaseGrant", id, ttl })),
        );
        const granted = result.type === "leaseGrant" ? result : { id, ttl };
        return { header: view.wireHeader(result.revision), ID: granted.id, TTL: BigInt(granted.ttl) };
      },
    ),
    unaryMethod(
      "/etcdserverpb.Lease/LeaseRevoke",
      LeaseRevokeRequestSchema,
      LeaseRevokeResponseSchema,
      async ({ ID }, call) => {
        const command = encodeCommand({ type: "leaseRevoke", id: ID });
        const caller = access.callerOf(call);
        while (replica.auth.isEnabled && !replica.keyspace.hasData) await installed(replica);
        caller.requireCurrentLoginForLease(ID);
        const { revision } = await execute(replica, caller.sign(command));
        return { header: view.wireHeader(revision) };
      },
    ),
    {
      kind: "bidi",
      path: "/etcdserverpb.Lease/LeaseKeepAlive",
      handle: (call) => keepAlive(context, call),
    },
    unaryMethod(
      "/etcdserverpb.Lease/LeaseTimeToLive",
      LeaseTimeToLiveRequestSchema,
      LeaseTimeToLiveResponseSchema,
      async ({ ID, keys }, call): Promise<MessageInitShape<typeof LeaseTimeToLiveResponseSchema>> => {
        const time = await replica.leaseTimeToLive(ID);
        if (time === null) return { header: view.wireHeader(), ID, TTL: -1n };
        if (keys) {
          await linearize(replica);
          access.callerOf(call).checkReadLease(ID);
        }
        return {
          header: view.wireHeader(),
          ID,
          TTL: BigInt(time.ttl),
          grantedTTL: BigInt(time.grantedTtl),
          keys: keys ? Array.from(replica.keyspace.leases.keys(ID), bytesOf) : [],
        };
      },
    ),
    unaryMethod(
      "/etcdserverpb.Lease/LeaseLeases",
      LeaseLeasesRequestSchema,
      LeaseLeasesResponseSchema,
      async (_, call) => {
        await linearize(replica);
        const leases = Array.from(replica.keyspace.leases.list(), ({ id }) => ({ ID: id }));
        const caller = access.callerOf(call);
        for (const { ID } of leases) caller.checkReadLease(ID);
        return { header: view.wireHeader(), leases };
      },
    ),
  ];
}

/** A generated ID is positive, as in etcd. */
function generateId(random: Random): LeaseId {
  const id = BigInt.asUintN(63, random.uint64()) || 1n;
  return isPrivateSession(id) ? generateId(random) : id;
}

/** Serves a LeaseKeepAlive stream. Responses are sent in request order. */
function keepAlive({ replica, view, access, audit }: ServiceContext, call: BidiCall): void {
  let inFlight = 0;
  let clientDone = false;
  let lastResponse: Promise<void> | null = null;
  const updateFlowControl = (): void => {
    if (inFlight < MAX_RENEWALS_IN_FLIGHT && call.writable) call.resume();
    else call.pause();
  };
  const respond = async (header: ResponseHeader, id: LeaseId, renewed: Promise<number>): Promise<void> => {
    try {
      if (inFlight > 1) {
        // Avoids an unhandled rejection if the renewal fails before it is awaited.
        renewed.catch(() => undefined);
        await lastResponse;
      }
      // An unknown or expired lease gets a TTL of 0 instead of failing the stream, which may also be renewing other
      // leases.
      call.write(encodeKeepAliveResponse(header, id, await renewed));
    } catch (error) {
      return call.end(errorFor(error));
    }
    inFlight -= 1;
    if (clientDone && inFlight === 0) call.end();
    else updateFlowControl();
  };
  const authorize = (id: LeaseId): void => {
    const caller = access.callerOf(call);
    caller.requireCurrentLoginForLease(id);
    // Renewing a lease requires the same permissions as revoking it.
    caller.checkCommand({ type: "leaseRevoke", id });
  };
  const deny = (id: LeaseId, error: unknown): void => {
    audit?.record(call, subjectFields({ lease: id }), errorFor(error));
    call.end(errorFor(error));
  };
  const renew = (id: LeaseId): Promise<number> => {
    audit?.record(call, subjectFields({ lease: id }), null);
    return replica.renewLease(id);
  };
  /**
   * Waits until this member has caught up, authorizes the renewal again, and renews the lease. The second check is
   * needed because this member's users and roles may have been outdated, and the leader does not know the caller.
   */
  const catchUpAndRenew = async (id: LeaseId): Promise<number> => {
    try {
      await linearize(replica);
      authorize(id);
    } catch (error) {
      deny(id, error);
      throw error;
    }
    return await renew(id);
  };
  call.onMessage((bytes) => {
    let id = 0n;
    try {
      id = decodeKeepAliveRequest(bytes);
      // While a snapshot is loaded, the lease's keys are unknown, and only `catchUpAndRenew` can check them.
      if (replica.keyspace.hasData) authorize(id);
    } catch (error) {
      return deny(id, error);
    }
    inFlight += 1;
    updateFlowControl();
    // The header can be built before the renewal, because a renewal does not change the revision.
    const header = view.header(replica.keyspace.revision);
    lastResponse = respond(header, id, replica.auth.isEnabled ? catchUpAndRenew(id) : renew(id));
  });
  call.onDrain(updateFlowControl);
  call.onEnd(() => {
    clientDone = true;
    if (inFlight === 0) call.end();
  });
}
