import { mismatch } from "../../client/coordination/errors.ts";
import { authFailed, leaseLost, permissionDenied, unavailable } from "../../client/drivers/errors.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { Status } from "./protocol.ts";

export const SESSION = "the ZooKeeper session";

/** Creates the error for a status that the caller did not expect. */
export function statusError(status: number, path: string): QuorateError {
  const znode = `znode ${JSON.stringify(path)}`;
  switch (status) {
    case Status.sessionExpired:
    case Status.unknownSession:
      return leaseLost(SESSION, "the server expired it");
    case Status.connectionLoss:
    case Status.operationTimeout:
    case Status.sessionMoved:
    case Status.requestTimeout:
      return unavailable(`ZooKeeper could not serve a request for ${znode} (status ${status}): retry later`);
    case Status.throttled:
      return unavailable(`ZooKeeper is overloaded, and throttled a request for ${znode}: retry later`);
    case Status.notReadOnly:
      return unavailable(`the server is read-only, and refused a request for ${znode}: restore the ensemble's quorum`);
    case Status.invalidAcl:
      return invalidArgument(`ZooKeeper rejected the ACL of ${znode}: enable the digest scheme, or set acl to "open"`);
    case Status.ephemeralOnLocalSession: {
      const message = `the server's local sessions cannot own ${znode}: set localSessionsUpgradingEnabled=true on it`;
      return new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, message);
    }
    case Status.noAuth:
      return permissionDenied(
        `ZooKeeper denied access to ${znode}: check the username and password, and the ACLs of the znode and its parent`,
      );
    case Status.authFailed:
    case Status.authSchemeRequired:
      return authFailed("ZooKeeper refused authentication: give a username and password, and allow the digest scheme");
    case Status.noChildrenForEphemerals:
      return mismatch(znode, "an ephemeral parent", "a persistent one");
    case Status.quotaExceeded: {
      const message = `${znode} exceeds a ZooKeeper quota: raise the quota, or delete unused znodes`;
      return new QuorateError("RESOURCE_EXHAUSTED", GrpcStatus.resourceExhausted, message);
    }
    case Status.unimplemented: {
      const message = `the server does not support a request for ${znode}: use ZooKeeper 3.5 or later`;
      return new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, message);
    }
    default: {
      const message = `ZooKeeper rejected a request for ${znode} with status ${status}: see the server's log`;
      return new QuorateError("UNKNOWN", GrpcStatus.unknown, message);
    }
  }
}
