/**
 * Stub for Maintenance.Downgrade, which Quorate does not support. Invalid requests get etcd's errors, and valid
 * requests get an UNIMPLEMENTED error with an explanation.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import {
  DowngradeRequest_DowngradeAction as Action,
  DowngradeRequestSchema,
  DowngradeResponseSchema,
} from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import type { Method } from "../grpc-listener.ts";
import { unaryMethod } from "../messages.ts";
import { ETCD_CLUSTER_VERSION } from "../version.ts";

const PATH = "/etcdserverpb.Maintenance/Downgrade";

export function methodsNotYet(): Method[] {
  return [
    unaryMethod(PATH, DowngradeRequestSchema, DowngradeResponseSchema, ({ action, version }) => {
      if (action !== Action.CANCEL) checkTarget(version);
      const message = `quorate does not support downgrades (${PATH}): its storage format does not depend on the etcd version`;
      throw new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, message);
    }),
  ];
}

/** Throws unless `version` is the previous minor version, which is the only downgrade target that etcd accepts. */
function checkTarget(version: string): void {
  const [, major, minor] = /^(\d+)\.(\d+)(?:\.\d+(?:[-+].+)?)?$/.exec(version) ?? [];
  if (`${major}.${Number(minor) + 1}.0` === ETCD_CLUSTER_VERSION) return;
  const problem = major === undefined ? "wrong downgrade target version format" : "invalid downgrade target version";
  throw new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, `etcdserver: ${problem}`);
}
