/** Reads where a user may write, so that the pages offer no action that the cluster would refuse. */
import type { Quorate, RemoteStore, Store } from "../../index.ts";
import { roleGet, userGet } from "../../shared/wire/auth-methods.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import { Permission_Type } from "../../shared/wire/gen/authpb/auth_pb.ts";

/** The keys from `key` up to, but not including, `end`, as strings of bytes. Null is no end. */
export interface KeyRange {
  readonly key: string;
  readonly end: string | null;
}

const CALL = { timeoutMs: 2_000 };

/** Returns undefined if the user may write everywhere. */
export async function readWritableRanges(q: Quorate, name: string): Promise<KeyRange[] | undefined> {
  const store: Store & Partial<Pick<RemoteStore, "read">> = q.store;
  if (store.read === undefined) return undefined;
  const { roles } = await store.read(userGet, { name }, CALL);
  if (roles.includes("root")) return undefined;
  const ranges: KeyRange[] = [];
  for (const role of roles) {
    for (const permission of (await store.read(roleGet, { role }, CALL)).perm) {
      if (permission.permType === Permission_Type.READ) continue;
      const [key, end] = [byteString(permission.key), byteString(permission.rangeEnd)];
      ranges.push({ key, end: end === "\0" ? null : end || `${key}\0` });
    }
  }
  return ranges;
}
