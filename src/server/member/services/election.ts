/** v3electionpb.Election: who leads, for clients that have no library for it. */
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
import type { SpaceGuard } from "../quota.ts";
import { linearize, type ServiceContext } from "../service-context.ts";
import { Line } from "./wait-queue.ts";

export function electionMethods(context: ServiceContext, space: SpaceGuard): Method[] {
  const { replica, view, access } = context;
  const lineOf = (name: Uint8Array, call: Call): Line => new Line(context, space, name, access.callerOf(call));
  const told = (kv: KeyValue): MessageInitShape<typeof LeaderResponseSchema> => ({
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

  /** Sends who leads, and each later leader or proclamation; those that were over before they could be sent are left out. */
  const observe = (line: Line, call: StreamCall): void => {
    let last = 0;
    const look = (): void => {
      if (call.cancelled || !call.writable) return;
      try {
        const { first } = line;
        if (first === null || first.modRevision === last) return;
        last = first.modRevision;
        call.write(encodeMessage(LeaderResponseSchema, told(first)));
      } catch (error) {
        call.end(errorFor(error));
      }
    };
    call.onDrain(look);
    call.onCancel(line.follow(look));
    look();
  };

  return [
    unaryMethod(
      "/v3electionpb.Election/Campaign",
      CampaignRequestSchema,
      CampaignResponseSchema,
      async ({ name, lease, value }, call) => {
        const place = await lineOf(name, call).take(lease, byteString(value), call);
        const leader = { name, key: bytesOf(place.key), rev: BigInt(place.revision), lease: place.lease };
        return { header: view.wireHeader(), leader };
      },
    ),
    unaryMethod(
      "/v3electionpb.Election/Proclaim",
      ProclaimRequestSchema,
      ProclaimResponseSchema,
      async ({ leader, value }, call) => {
        const { name, ...place } = placeOf(leader);
        if (!(await lineOf(name, call).proclaim(place, byteString(value)))) throw refused("election: not leader");
        return { header: view.wireHeader() };
      },
    ),
    unaryMethod("/v3electionpb.Election/Leader", LeaderRequestSchema, LeaderResponseSchema, async ({ name }, call) => {
      await linearize(replica);
      const { first } = lineOf(name, call);
      if (first === null) throw refused("election: no leader");
      return told(first);
    }),
    {
      kind: "serverStream",
      path: "/v3electionpb.Election/Observe",
      handle(bytes, call) {
        const line = lineOf(decodeMessage(LeaderRequestSchema, bytes).name, call);
        linearize(replica).then(
          () => observe(line, call),
          (error: unknown) => call.end(errorFor(error)),
        );
      },
    },
    unaryMethod(
      "/v3electionpb.Election/Resign",
      ResignRequestSchema,
      ResignResponseSchema,
      async ({ leader }, call) => {
        const { name, ...place } = placeOf(leader);
        await lineOf(name, call).leave(place);
        return { header: view.wireHeader() };
      },
    ),
  ];
}

function placeOf(leader: LeaderKey | undefined): {
  readonly name: Uint8Array;
  readonly key: string;
  readonly revision: number;
} {
  if (leader === undefined) {
    throw new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, '"leader" field must be provided');
  }
  return { name: leader.name, key: byteString(leader.key), revision: Number(leader.rev) };
}

/** etcd hands on what its library says, without a status of its own. */
function refused(text: string): QuorateError {
  return new QuorateError("UNKNOWN", GrpcStatus.unknown, text);
}
