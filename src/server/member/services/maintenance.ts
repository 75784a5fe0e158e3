/**
 * etcdserverpb.Maintenance: member status, alarms, snapshots, hashes for comparing members, and leadership transfer.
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

export interface MaintenanceOptions extends SnapshotOptions {
  /** The cluster's consensus engine, in the string format of choose-engine.ts. */
  readonly engine?: string;
}

export function maintenanceMethods(context: ServiceContext, options: MaintenanceOptions = {}): Method[] {
  const { replica, view, clock, limits, access } = context;
  const hashing = new Hashing(replica, clock);
  return [
    snapshotMethod(context, options),
    unaryMethod("/etcdserverpb.Maintenance/Status", StatusRequestSchema, StatusResponseSchema, ({ withEngine }) => {
      const { engine, liveBytes, limitBytes = limits.quotaBytes } = replica.status();
      // Reports the size of live data, which is what the quota counts. History is excluded, because it would look like
      // space to defragment. As in etcd, the size is never 0: since 3.6, `etcdctl endpoint status` divides by the size
      // and would crash.
      const dbSize = BigInt(Math.max(1, Math.round(liveBytes)));
      const errors = replica.keyspace.alarms.list().map(alarmText);
      if (engine.leader === 0n) errors.unshift(etcdErrors.noLeader().message);
      const isIncomplete = options.startup?.stage === "incomplete";
      if (isIncomplete) errors.push("this member has not caught up with its cluster, and serves no data yet");
      return {
        header: isIncomplete ? view.wireHeader(0) : view.wireHeader(),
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
        engine: withEngine ? (options.engine ?? "") : "",
        dbSizeMemoryLimit: withEngine && limitBytes < limits.quotaBytes ? BigInt(limitBytes) : 0n,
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
    unaryMethod("/etcdserverpb.Maintenance/Defragment", DefragmentRequestSchema, DefragmentResponseSchema, async () => {
      await replica.defragment?.();
      return {};
    }),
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

/** Formats an alarm as etcd does in a Status response. */
function alarmText({ memberId, alarm }: ActiveAlarm): string {
  const name = alarm === AlarmType.noSpace ? "NOSPACE" : alarm === AlarmType.corrupt ? "CORRUPT" : String(alarm);
  return `memberID:${memberId} alarm:${name} `;
}
