/**
 * Handlers for the requests that other members send to the leader, and that a leader sends to its predecessor.
 * Arguments come from the network, so they are validated.
 */
import type { MemberId } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { MemberChange } from "./interface.ts";
import type { LeaderCalls } from "./leader-calls.ts";
import type { LeaseCarryOver } from "./lease-carry-over.ts";
import { Operation, type RpcHandler } from "./peer-rpc.ts";

/** Neither `calls` nor `carryOver` is called before the first request. */
export function leaderHandlers(
  calls: () => LeaderCalls,
  carryOver: () => LeaseCarryOver,
): ReadonlyMap<number, RpcHandler> {
  /** A request is forwarded at most once: a member that is not the leader rejects it with NOT_LEADER. */
  const asLeader =
    (handler: (args: Record<string, unknown>, from: MemberId) => Promise<unknown>): RpcHandler =>
    (args, from) => {
      if (!calls().isLeader) return Promise.reject(etcdErrors.notLeader());
      return handler((args ?? {}) as Record<string, unknown>, from);
    };
  return new Map<number, RpcHandler>([
    [
      Operation.renewLease,
      asLeader(async ({ id, ids, epoch }, from) =>
        Array.isArray(ids)
          ? await calls().renewForwarded(ids.map(toId), from, epoch)
          : await calls().renewUnbatched(toId(id)),
      ),
    ],
    [Operation.leaseTimeToLive, asLeader(async ({ id }) => await calls().leaseTimeToLive(toId(id)))],
    [
      Operation.changeMembership,
      asLeader(async (args) => (await calls().changeMembership(toChange(args))).member.id.toString()),
    ],
    [
      Operation.leaseReport,
      async (args) => {
        const { epoch, offset } = (args ?? {}) as Record<string, unknown>;
        return await carryOver().report({ epoch: toCount(epoch), offset: toCount(offset) });
      },
    ],
  ]);
}

function malformed(description: string): QuorateError {
  return new QuorateError(
    "MALFORMED_REQUEST",
    GrpcStatus.invalidArgument,
    `malformed request from a member: ${description}`,
  );
}

function toId(value: unknown): bigint {
  if (typeof value === "string" && /^-?\d{1,20}$/.test(value)) return BigInt(value);
  throw malformed(`id ${String(value)}`);
}

function toCount(value: unknown): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw malformed(`number ${String(value)}`);
}

function toChange(args: Record<string, unknown>): MemberChange {
  const { type, id, peerUrls, learner } = args;
  if (type === "remove" || type === "promote") return { type, id: toId(id) };
  const urls: unknown[] = Array.isArray(peerUrls) ? peerUrls : [];
  if (type === "add" && urls.length > 0 && urls.every((url) => typeof url === "string")) {
    return { type, peerUrls: urls, learner: learner === true };
  }
  throw malformed(`change ${String(type)}`);
}
