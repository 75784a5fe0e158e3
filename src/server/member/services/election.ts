/** v3electionpb.Election: server-side leader election, for clients whose library does not implement it. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { byteString, bytesOf } from "../../../shared/wire/byte-string.ts";
import {
  CampaignRequestSchema,
  CampaignResponseSchema,
  type LeaderKey,
  LeaderRequestSchema,
  LeaderResponseSchema,
  ProclaimRequestSchema,
  ProclaimResponseSchema,
  ResignRequestSchema,
  ResignResponseSchema,
} from "../../../shared/wire/gen/v3electionpb/election_pb.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { Call, Method, StreamCall } from "../grpc-listener.ts";
import { decodeMessage, encodeMessage, errorFor, unaryMethod } from "../messages.ts";
import type { QuotaGuard } from "../quota.ts";
import { linearize, NO_TIMEOUT, type ServiceContext } from "../service-context.ts";
import { WaitQueue } from "./wait-queue.ts";

export function electionMethods(context: ServiceContext, space: QuotaGuard): Method[] {
  const { replica, view, access } = context;
  const waitQueueFor = (name: Uint8Array, call: Call): WaitQueue =>
    new WaitQueue(context, space, name, access.callerOf(call));
  const leaderResponse = (kv: KeyValue): MessageInitShape<typeof LeaderResponseSchema> => ({
    header: view.wireHeader(),
    kv: {
      key: bytesOf(kv.key),
      value: bytesOf(kv.value),
      createRevision: BigInt(kv.createRevision),
      modRevision: BigInt(kv.modRevision),
      version: BigInt(kv.version),
      lease: kv.lease,
    },
  });

  /**
   * Streams the current leader, then each new leader or proclaimed value. Values that are superseded before they can be
   * sent are skipped.
   */
  const observe = (queue: WaitQueue, call: StreamCall): void => {
    let lastSentRevision = 0;
    const sendIfChanged = (): void => {
      if (call.cancelled || !call.writable) return;
      if (!replica.keyspace.hasData)
        return replica.afterInstall((error) => (error === null ? sendIfChanged() : call.end(error)), NO_TIMEOUT);
      try {
        const { first } = queue;
        if (first === null || first.modRevision === lastSentRevision) return;
        lastSentRevision = first.modRevision;
        call.write(encodeMessage(LeaderResponseSchema, leaderResponse(first)));
      } catch (error) {
        call.end(errorFor(error));
      }
    };
    call.onDrain(sendIfChanged);
    call.onCancel(queue.subscribe(sendIfChanged));
    sendIfChanged();
  };

  return [
    unaryMethod(
      "/v3electionpb.Election/Campaign",
      CampaignRequestSchema,
      CampaignResponseSchema,
      async ({ name, lease, value }, call) => {
        const waiter = await waitQueueFor(name, call).acquire(lease, byteString(value), call);
        const leader = { name, key: bytesOf(waiter.key), rev: BigInt(waiter.revision), lease: waiter.lease };
        return { header: view.wireHeader(), leader };
      },
    ),
    unaryMethod(
      "/v3electionpb.Election/Proclaim",
      ProclaimRequestSchema,
      ProclaimResponseSchema,
      async ({ leader, value }, call) => {
        const { name, ...waiter } = parseLeaderKey(leader);
        if (!(await waitQueueFor(name, call).proclaim(waiter, byteString(value))))
          throw electionError("election: not leader");
        return { header: view.wireHeader() };
      },
    ),
    unaryMethod("/v3electionpb.Election/Leader", LeaderRequestSchema, LeaderResponseSchema, async ({ name }, call) => {
      await linearize(replica);
      const { first } = waitQueueFor(name, call);
      if (first === null) throw electionError("election: no leader");
      return leaderResponse(first);
    }),
    {
      kind: "serverStream",
      path: "/v3electionpb.Election/Observe",
      handle(bytes, call) {
        const queue = waitQueueFor(decodeMessage(LeaderRequestSchema, bytes).name, call);
        linearize(replica).then(
          () => observe(queue, call),
          (error: unknown) => call.end(errorFor(error)),
        );
      },
    },
    unaryMethod(
      "/v3electionpb.Election/Resign",
      ResignRequestSchema,
      ResignResponseSchema,
      async ({ leader }, call) => {
        const { name, ...waiter } = parseLeaderKey(leader);
        await waitQueueFor(name, call).leave(waiter);
        return { header: view.wireHeader() };
      },
    ),
  ];
}

function parseLeaderKey(leader: LeaderKey | undefined): {
  readonly name: Uint8Array;
  readonly key: string;
  readonly revision: number;
} {
  if (leader === undefined) {
    throw new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, '"leader" field must be provided');
  }
  return { name: leader.name, key: byteString(leader.key), revision: Number(leader.rev) };
}

/**
 * Creates an error with the status UNKNOWN. etcd returns the errors of its concurrency library without a gRPC status,
 * so its clients see UNKNOWN too.
 */
function electionError(text: string): QuorateError {
  return new QuorateError("UNKNOWN", GrpcStatus.unknown, text);
}
