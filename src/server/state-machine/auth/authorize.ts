/**
 * Authorizes a command for the user that issued it. As in etcd, writing a key requires write permission, and anything
 * that the response reveals (a previous value, a comparison) requires read permission. Revoking a lease or attaching
 * keys to it requires write permission on every key already attached.
 */

import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { ByteString, LeaseId, RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import { CLUSTER, type Command, type Principal } from "../command.ts";
import type { LeaseRegistry } from "../leases.ts";
import type { AuthRegistry } from "./auth.ts";
import type { Grants } from "./grants.ts";

/** @throws QuorateError if the principal is missing or is not permitted to run the command */
export function authorize(auth: AuthRegistry, leases: LeaseRegistry, principal: Principal, command: Command): void {
  if (!auth.isEnabled || principal === CLUSTER) return;
  if (principal === null) throw etcdErrors.userEmpty();
  if (auth.isRoot(principal)) return;
  const checker = new PermissionChecker(auth.grantsOf(principal), leases);
  switch (command.type) {
    case "put":
      return checker.checkOp({ type: "put", request: command.request });
    case "deleteRange":
      return checker.checkOp({ type: "deleteRange", request: command.request });
    case "txn":
      return checker.checkTxn(command.request);
    case "leaseRevoke":
      return checker.checkLease(command.id);
    case "leaseGrant":
    case "compact":
      // Compaction requires the root role, but as in etcd, the role is checked before the command is proposed
      // (`server/member/access/access.ts`) and not here. Existing logs hold compactions by other users, and replaying
      // them must give the same state.
      if (auth.passwordOf(principal) === null) throw etcdErrors.permissionDenied();
      return;
    default:
      throw etcdErrors.permissionDenied();
  }
}

/** Checks operations against one user's grants. Each method throws if permission is denied. */
class PermissionChecker {
  readonly #grants: Grants;
  readonly #leases: LeaseRegistry;
  /**
   * Caches the leases that passed the permission check, because the check visits every attached key and one transaction
   * may use a lease many times.
   */
  readonly #checkedLeases = new Set<LeaseId>([0n]);

  constructor(grants: Grants, leases: LeaseRegistry) {
    this.#grants = grants;
    this.#leases = leases;
  }

  checkOp(op: RequestOp): void {
    switch (op.type) {
      case "range":
        return this.#checkRead(op.request.key, op.request.rangeEnd);
      case "put": {
        const { key, lease, prevKv } = op.request;
        this.#checkWrite(key, "");
        if (prevKv) this.#checkRead(key, "");
        return this.checkLease(lease);
      }
      case "deleteRange": {
        const { key, rangeEnd, prevKv } = op.request;
        this.#checkWrite(key, rangeEnd);
        if (prevKv) this.#checkRead(key, rangeEnd);
        return;
      }
      case "txn":
        return this.checkTxn(op.request);
      case "empty":
        return;
    }
  }

  checkTxn({ compare, success, failure }: TxnRequest): void {
    for (const { key, rangeEnd } of compare) this.#checkRead(key, rangeEnd);
    for (const op of success) this.checkOp(op);
    for (const op of failure) this.checkOp(op);
  }

  checkLease(lease: LeaseId): void {
    if (this.#checkedLeases.has(lease)) return;
    for (const key of this.#leases.keys(lease)) this.#checkWrite(key, "");
    this.#checkedLeases.add(lease);
  }

  #checkRead(key: ByteString, rangeEnd: ByteString): void {
    if (!this.#grants.mayRead(key, rangeEnd)) throw etcdErrors.permissionDenied();
  }

  #checkWrite(key: ByteString, rangeEnd: ByteString): void {
    if (!this.#grants.mayWrite(key, rangeEnd)) throw etcdErrors.permissionDenied();
  }
}
