/**
 * Selects the fields of each request that the audit log records. They are listed explicitly, so that values and secrets
 * are never logged.
 */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { type DescMessage, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import * as auth from "../../../shared/wire/gen/etcdserverpb/auth_pb.ts";
import * as cluster from "../../../shared/wire/gen/etcdserverpb/cluster_pb.ts";
import * as lease from "../../../shared/wire/gen/etcdserverpb/lease_pb.ts";
import * as maintenance from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import * as backup from "../../../shared/wire/gen/quoratepb/backup_pb.ts";
import * as election from "../../../shared/wire/gen/v3electionpb/election_pb.ts";
import * as lock from "../../../shared/wire/gen/v3lockpb/lock_pb.ts";
import type { ByteString, TxnRequest } from "../../../shared/wire/kv.ts";
import * as codec from "../../../shared/wire/kv-codec.ts";
import { Reader } from "../../../shared/wire/reader.ts";
import { MAX_USER_NAME_LENGTH } from "../../state-machine/auth/auth.ts";

export type AuditFields = Record<string, unknown>;
type Describe = (message: Uint8Array) => AuditFields;

interface Subject {
  readonly key?: ByteString | Uint8Array;
  readonly rangeEnd?: ByteString | Uint8Array;
  readonly lease?: bigint;
}

const MAX_KEY_BYTES = 1_024;
/**
 * The maximum number of keys logged for a rejected transaction. Limits how much an unauthorized client can write to the
 * log.
 */
const MAX_REJECTED_KEYS = 128;
const TXN_SUCCEEDED_TAG = 0x10;

const target = ({ name }: { name: string }): AuditFields => ({ targetUser: shortened(name) });
const role = (request: { role: string }): AuditFields => ({ role: shortened(request.role) });
const leaseId = ({ ID }: { ID: bigint }): AuditFields => subjectFields({ lease: ID });
const memberId = ({ ID }: { ID: bigint }): AuditFields => ({ member: hex(ID) });
const named = (request: { name: Uint8Array; lease?: bigint }): AuditFields =>
  subjectFields({ key: request.name, lease: request.lease ?? 0n });
const leaderKey = ({ leader }: { leader?: Subject | undefined }): AuditFields => subjectFields(leader ?? {});

const REQUESTS: Readonly<Record<string, Describe>> = {
  Range: (bytes) => subjectFields(codec.decodeRangeRequest(bytes)),
  RangeStream: (bytes) => subjectFields(codec.decodeRangeRequest(bytes)),
  Put: (bytes) => subjectFields(codec.decodePutRequest(bytes)),
  DeleteRange: (bytes) => subjectFields(codec.decodeDeleteRangeRequest(bytes)),
  Compact: (bytes) => ({ revision: codec.decodeCompactionRequest(bytes).revision }),
  LeaseGrant: decoded(lease.LeaseGrantRequestSchema, leaseId),
  LeaseRevoke: decoded(lease.LeaseRevokeRequestSchema, leaseId),
  LeaseTimeToLive: decoded(lease.LeaseTimeToLiveRequestSchema, leaseId),
  Lock: decoded(lock.LockRequestSchema, named),
  Unlock: decoded(lock.UnlockRequestSchema, subjectFields),
  Campaign: decoded(election.CampaignRequestSchema, named),
  Leader: decoded(election.LeaderRequestSchema, named),
  Observe: decoded(election.LeaderRequestSchema, named),
  Proclaim: decoded(election.ProclaimRequestSchema, leaderKey),
  Resign: decoded(election.ResignRequestSchema, leaderKey),
  Authenticate: decoded(auth.AuthenticateRequestSchema, ({ name }) => ({ user: shortened(name) })),
  UserAdd: decoded(auth.AuthUserAddRequestSchema, target),
  UserGet: decoded(auth.AuthUserGetRequestSchema, target),
  UserDelete: decoded(auth.AuthUserDeleteRequestSchema, target),
  UserChangePassword: decoded(auth.AuthUserChangePasswordRequestSchema, target),
  UserGrantRole: decoded(auth.AuthUserGrantRoleRequestSchema, (r) => ({ ...target({ name: r.user }), ...role(r) })),
  UserRevokeRole: decoded(auth.AuthUserRevokeRoleRequestSchema, (r) => ({ ...target(r), ...role(r) })),
  RoleAdd: decoded(auth.AuthRoleAddRequestSchema, ({ name }) => role({ role: name })),
  RoleGet: decoded(auth.AuthRoleGetRequestSchema, role),
  RoleDelete: decoded(auth.AuthRoleDeleteRequestSchema, role),
  RoleGrantPermission: decoded(auth.AuthRoleGrantPermissionRequestSchema, ({ name, perm }) => ({
    ...role({ role: name }),
    ...subjectFields(perm ?? {}),
    permission: perm && ["read", "write", "readwrite"][perm.permType],
  })),
  RoleRevokePermission: decoded(auth.AuthRoleRevokePermissionRequestSchema, (r) => ({
    ...role(r),
    ...subjectFields(r),
  })),
  MemberRemove: decoded(cluster.MemberRemoveRequestSchema, memberId),
  MemberUpdate: decoded(cluster.MemberUpdateRequestSchema, memberId),
  MemberPromote: decoded(cluster.MemberPromoteRequestSchema, memberId),
  MoveLeader: decoded(maintenance.MoveLeaderRequestSchema, ({ targetID }) => memberId({ ID: targetID })),
  Alarm: decoded(maintenance.AlarmRequestSchema, ({ action }) => ({
    action: ["get", "activate", "deactivate"][action],
  })),
  ImportUser: decoded(backup.ImportUserRequestSchema, target),
};

const RESPONSES: Readonly<Record<string, Describe>> = {
  Txn: (bytes) => ({ succeeded: hasSucceeded(bytes) }),
  LeaseGrant: decoded(lease.LeaseGrantResponseSchema, leaseId),
  MemberAdd: decoded(cluster.MemberAddResponseSchema, ({ member }) => (member ? memberId(member) : {})),
};

/** @param isRejected whether the request is known to have had no effect */
export function requestFields(operation: string, request: Uint8Array, isRejected: boolean): AuditFields {
  try {
    if (operation !== "Txn") return REQUESTS[operation]?.(request) ?? {};
    const keys: AuditFields[] = [];
    for (const fields of txnKeys(codec.decodeTxnRequest(request))) {
      if (isRejected && keys.length === MAX_REJECTED_KEYS) return { keys, truncated: true };
      keys.push(fields);
    }
    return { keys };
  } catch {
    return { malformed: true };
  }
}

export function responseFields(operation: string, response: Uint8Array): AuditFields {
  return RESPONSES[operation]?.(response) ?? {};
}

export function subjectFields(subject: Subject): AuditFields {
  const fields: AuditFields = {};
  for (const name of ["key", "rangeEnd"] as const) {
    const key = subject[name];
    if (key === undefined || key.length === 0) continue;
    const bytes = typeof key === "string" ? Buffer.from(key, "latin1") : Buffer.from(key);
    const shown = bytes.subarray(0, MAX_KEY_BYTES);
    if (isUtf8(shown)) fields[name] = shown.toString();
    else fields[`${name}Base64`] = shown.toString("base64");
    if (shown.length < bytes.length) fields[`${name}Sha256`] = createHash("sha256").update(bytes).digest("hex");
  }
  if (subject.lease) fields["lease"] = hex(subject.lease);
  return fields;
}

/**
 * Yields the audit fields of each comparison and operation. Those of a nested transaction are labelled with the
 * outermost branch.
 */
function* txnKeys(txn: TxnRequest, outerBranch?: string): Generator<AuditFields> {
  for (const { key, rangeEnd } of txn.compare) {
    yield { operation: "Compare", branch: outerBranch, ...subjectFields({ key, rangeEnd }) };
  }
  for (const name of ["success", "failure"] as const) {
    const branch = outerBranch ?? name;
    for (const op of txn[name]) {
      if (op.type === "txn") yield* txnKeys(op.request, branch);
      else if (op.type !== "empty") yield { operation: TXN_OPERATIONS[op.type], branch, ...subjectFields(op.request) };
    }
  }
}

const TXN_OPERATIONS = { range: "Range", put: "Put", deleteRange: "DeleteRange" } as const;

/** Reads a transaction's outcome from its response without decoding the results, which can be large. */
function hasSucceeded(response: Uint8Array): boolean {
  const reader = new Reader(response, "response");
  while (reader.position < reader.length) {
    const tag = reader.tag(reader.length);
    if (tag === TXN_SUCCEEDED_TAG) return reader.number(reader.length) !== 0;
    reader.skip(tag, reader.length);
  }
  return false;
}

function decoded<D extends DescMessage>(schema: D, describe: (message: MessageShape<D>) => AuditFields): Describe {
  return (bytes) => describe(fromBinary(schema, bytes));
}

function shortened(name: string): string {
  return name.length > MAX_USER_NAME_LENGTH ? `${name.slice(0, MAX_USER_NAME_LENGTH)}…` : name;
}

function hex(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}
