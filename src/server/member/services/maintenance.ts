/**
 * etcdserverpb.Maintenance: how this member is, alarms, hashes to compare members by, and who leads.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  AlarmRequestSchema,
  AlarmResponseSchema,
  DefragmentRequestSchema,
  DefragmentResponseSchema,
  HashKVRequestSchema,
  HashKVResponseSchema,
  HashRequestSchema,
  HashResponseSchema,
  MoveLeaderRequestSchema,
  MoveLeaderResponseSchema,
  StatusRequestSchema,
  StatusResponseSchema,
  type AlarmType as WireAlarm,
} from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { type ActiveAlarm, AlarmType } from "../../state-machine/alarms.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { Method } from "../grpc-listener.ts";
import { Hashing } from "../hashing.ts";
import { unaryMethod } from "../messages.ts";
import { execute, linearize, type ServiceContext } from "../service-context.ts";
import { ETCD_CLUSTER_VERSION, ETCD_VERSION } from "../version.ts";
import { type SnapshotOptions, snapshotMethod } from "./snapshot.ts";

export function maintenanceMethods(context: ServiceContext, options: SnapshotOptions = {}): Method[] {
  const { replica, view, clock, limits, access } = context;
  const hashing = new Hashing(replica, clock);
  return [
    snapshotMethod(context, options),
    unaryMethod("/etcdserverpb.Maintenance/Status", StatusRequestSchema, StatusResponseSchema, () => {
      const { engine, liveBytes } = replica.status();
      // What the quota counts. History is not among it, or it would look like space that waits to be defragmented. Never 0,
      // as no database of etcd's is: `etcdctl endpoint status` divides by it from 3.6 on, and would crash.
      const dbSize = BigInt(Math.max(1, Math.round(liveBytes)));
      const errors = replica.keyspace.alarms.list().map(alarmText);
      if (engine.leader === 0n) errors.unshift(etcdErrors.noLeader().message);
      return {
        header: view.wireHeader(),
        version: ETCD_VERSION,
        storageVersion: ETCD_CLUSTER_VERSION,
        downgradeInfo: { enabled: false },
        dbSize,
        dbSizeInUse: dbSize,
        dbSizeQuota: BigInt(limits.quotaBytes),
        leader: engine.leader,
        raftIndex: BigInt(engine.commit),
        raftAppliedIndex: BigInt(engine.applied),
        raftTerm: BigInt(engine.epoch),
        isLearner: view.isLearner,
        errors,
      };
    }),
    unaryMethod(
      "/etcdserverpb.Maintenance/Alarm",
      AlarmRequestSchema,
      AlarmResponseSchema,
      async ({ action, memberID, alarm }, call) => {
        const list = (): ActiveAlarm[] => replica.keyspace.alarms.list();
        const alarmResponse = (alarms: readonly ActiveAlarm[]): MessageInitShape<typeof AlarmResponseSchema> => ({
          header: view.wireHeader(),
          alarms: alarms.map((active) => ({ memberID: active.memberId, alarm: active.alarm as WireAlarm })),
        });
        await linearize(replica);
        if (action === AlarmAction.GET) {
          return alarmResponse(list().filter((active) => alarm === AlarmType.none || active.alarm === alarm));
        }
        if (action !== AlarmAction.ACTIVATE && action !== AlarmAction.DEACTIVATE) {
          const message = `alarm action ${action} is unknown: use 0 (GET), 1 (ACTIVATE) or 2 (DEACTIVATE)`;
          throw new QuorateError("UNKNOWN_ALARM_ACTION", GrpcStatus.invalidArgument, message);
        }
        const activate = action === AlarmAction.ACTIVATE;
        const wasActive = list().some((active) => active.memberId === memberID && active.alarm === alarm);
        if (alarm === AlarmType.none || wasActive === activate) {
          return alarmResponse(wasActive ? [{ memberId: memberID, alarm }] : []);
        }
        const actionName = activate ? "activate" : "deactivate";
        const command = encodeCommand({ type: "alarm", action: actionName, memberId: memberID, alarm });
        await execute(replica, access.callerOf(call).sign(command));
        return alarmResponse([{ memberId: memberID, alarm }]);
      },
    ),
    unaryMethod(
      "/etcdserverpb.Maintenance/HashKV",
      HashKVRequestSchema,
      HashKVResponseSchema,
      async ({ revision }, call) => {
        const found = await hashing.hashAt(Number(revision), call);
        return {
          header: view.wireHeader(),
          hash: found.hash,
          hashRevision: BigInt(found.hashRevision),
          compactRevision: BigInt(found.compactRevision),
        };
      },
    ),
    unaryMethod("/etcdserverpb.Maintenance/Hash", HashRequestSchema, HashResponseSchema, async (_, call) => {
      const found = await hashing.hashAt(0, call);
      return { header: view.wireHeader(found.hashRevision), hash: found.hash };
    }),
    // There are no holes to close: memory is taken and given back by the key, and history goes by compaction.
    unaryMethod("/etcdserverpb.Maintenance/Defragment", DefragmentRequestSchema, DefragmentResponseSchema, () => ({})),
    unaryMethod(
      "/etcdserverpb.Maintenance/MoveLeader",
      MoveLeaderRequestSchema,
      MoveLeaderResponseSchema,
      async ({ targetID }) => {
        if (!view.isLeader) throw etcdErrors.notLeader();
        const target = replica.keyspace.members.get(targetID);
        if (target === null || target.isLearner) throw etcdErrors.badLeaderTransferee();
        await replica.transferLeadership(targetID);
        return {};
      },
    ),
  ];
}

/** As etcd prints an alarm in its status. */
function alarmText({ memberId, alarm }: ActiveAlarm): string {
  const name = alarm === AlarmType.noSpace ? "NOSPACE" : alarm === AlarmType.corrupt ? "CORRUPT" : String(alarm);
  return `memberID:${memberId} alarm:${name} `;
}
