/**
 * A change to users, roles or permissions, as stored in the log and in snapshots. It is a protobuf message, so that
 * fields can be added.
 *
 *     { 1 operation, 2 user, 3 role, 4 secret, 5 access, 6 key, 7 range end }
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Reader } from "../../../shared/wire/reader.ts";
import type { Writer } from "../../../shared/wire/writer.ts";

/** The operation codes of an auth change. These values are part of the disk format. */
export const AuthOperation = {
  enable: 1,
  disable: 2,
  userAdd: 3,
  userDelete: 4,
  userChangePassword: 5,
  userGrantRole: 6,
  userRevokeRole: 7,
  roleAdd: 8,
  roleDelete: 9,
  roleGrantPermission: 10,
  roleRevokePermission: 11,
} as const;
export type AuthOperation = (typeof AuthOperation)[keyof typeof AuthOperation];

/** etcd's `authpb.Permission.Type`. */
export const Access = { read: 0, write: 1, readWrite: 2 } as const;
export type Access = (typeof Access)[keyof typeof Access];

/** One auth change. Fields that the operation does not use are omitted or empty. */
export interface AuthChange {
  readonly operation: AuthOperation;
  readonly user?: string;
  readonly role?: string;
  /**
   * For user operations, the password hash (empty disables password login). For `enable`, the new token signing secret.
   */
  readonly secret?: string;
  readonly access?: Access;
  readonly key?: ByteString;
  /** As in a range request: empty for a single key, "\0" for all keys >= `key`. */
  readonly rangeEnd?: ByteString;
}

/**
 * Returns a copy of `state` with a new token signing secret, which invalidates all previously issued tokens. Nothing
 * changes if authentication is disabled.
 */
export function withSecret<State extends { readonly changes: readonly AuthChange[] }>(
  state: State,
  secret: string,
): State {
  const changes = state.changes.map((change) =>
    change.operation === AuthOperation.enable ? { ...change, secret } : change,
  );
  return { ...state, changes };
}

export function writeAuthChange(w: Writer, change: AuthChange): void {
  const { operation, user = "", role = "", secret = "", access = Access.read, key = "", rangeEnd = "" } = change;
  w.byteString(rangeEnd);
  w.tag(0x3a);
  w.byteString(key);
  w.tag(0x32);
  w.varint(access);
  w.tag(0x28);
  for (const [tag, text] of [
    [0x22, secret],
    [0x1a, role],
    [0x12, user],
  ] as const) {
    w.text(text);
    w.tag(tag);
  }
  w.varint(operation);
  w.tag(0x08);
}

/**
 * Decodes a change. Returns null if its operation or access type is unknown, which means that a newer version wrote it.
 */
export function readAuthChange(r: Reader, end: number): AuthChange | null {
  const change = { operation: 0, user: "", role: "", secret: "", access: 0, key: "", rangeEnd: "" };
  while (r.position < end) {
    const tag = r.tag(end);
    if (tag === 0x08) change.operation = r.number(end);
    else if (tag === 0x12) change.user = r.text(end);
    else if (tag === 0x1a) change.role = r.text(end);
    else if (tag === 0x22) change.secret = r.text(end);
    else if (tag === 0x28) change.access = r.number(end);
    else if (tag === 0x32) change.key = r.byteString(end);
    else if (tag === 0x3a) change.rangeEnd = r.byteString(end);
    else r.skip(tag, end);
  }
  const isKnown = isOneOf(AuthOperation, change.operation) && isOneOf(Access, change.access);
  return isKnown ? (change as AuthChange) : null;
}

function isOneOf(names: Readonly<Record<string, number>>, value: number): boolean {
  return Object.values(names).includes(value);
}
