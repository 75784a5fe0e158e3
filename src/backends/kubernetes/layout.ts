/**
 * Defines how holders are stored in a Lease. `docs/internals/lock-backends.md` documents this format, which later
 * versions must still be able to read.
 *
 * A lock and an election with the same name share one Lease. Both must exclude client-go, but not each other. So each
 * records its holder in its own annotation, and `spec` shows the holder that wrote last. client-go keeps annotations
 * when it takes a Lease over, so the annotations are valid only while `spec.holderIdentity` matches a holder in them.
 */
import { createHash } from "node:crypto";
import { mismatch } from "../../client/coordination/errors.ts";

export const GROUP = "coordination.k8s.io";
/** The label of a Lease that Quorate created. Its value is the primitive. */
const CREATED_FOR = "quorate/created-for";
const DNS_SUBDOMAIN = /^[a-z0-9](?:[-a-z0-9]*[a-z0-9])?(?:\.[a-z0-9](?:[-a-z0-9]*[a-z0-9])?)*$/;
const HASHED = /\.q-[0-9a-f]{40}$/;
const MAX_NAME_LENGTH = 253;

export type Primitive = "lock" | "election";

export interface LeaseObject {
  readonly metadata: {
    readonly name: string;
    /** Absent if the Lease is not stored. */
    readonly resourceVersion?: string;
    readonly uid?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string | undefined>>;
    readonly finalizers?: readonly string[];
    readonly managedFields?: readonly ManagedFields[] | undefined;
  };
  readonly spec?: Partial<Omit<HolderRecord, "value">> & { readonly leaseTransitions?: number };
}

interface ManagedFields {
  readonly time?: string;
  readonly fieldsV1?: { readonly "f:spec"?: object; readonly "f:metadata"?: { readonly "f:annotations"?: object } };
}

export interface HolderRecord {
  readonly holderIdentity: string;
  readonly leaseDurationSeconds: number;
  readonly acquireTime: string;
  readonly renewTime: string;
  readonly value: string;
}

export interface Holder {
  readonly record: HolderRecord;
  /** The fencing token, or 0 if the holder is not a Quorate client. */
  readonly fence: bigint;
}

export function leasesPath(namespace: string): string {
  return `/apis/${GROUP}/v1/namespaces/${namespace}/leases`;
}

/** Maps a name to a Lease name. A valid Lease name is used unchanged, unless it looks like a hashed one. */
export function leaseNameOf(name: string): string {
  if (name.length <= MAX_NAME_LENGTH && DNS_SUBDOMAIN.test(name) && !HASHED.test(name)) return name;
  const words = name.slice(0, 60).match(/[A-Za-z0-9]+/g) ?? ["name"];
  return `${words.join("-").toLowerCase()}.q-${createHash("sha256").update(name).digest("hex").slice(0, 40)}`;
}

/** Returns a placeholder for a Lease that does not exist. */
export function absentLease(name: string, primitive: Primitive): LeaseObject {
  return { metadata: { name, labels: { [CREATED_FOR]: primitive } } };
}

/**
 * Whether the Lease can be deleted on release. Lock names are often used once, so their Leases are deleted. Leases of
 * elections and of other applications are kept.
 */
export function isDisposable({ metadata, spec }: LeaseObject): boolean {
  return !spec?.holderIdentity && metadata.labels?.[CREATED_FOR] === "lock" && !metadata.finalizers?.length;
}

/** Formats a wall-clock time with the six decimals that the server requires. */
export function microTime(ms: number): string {
  return new Date(ms).toISOString().replace("Z", "000Z");
}

/**
 * Returns the holder that excludes other contenders for `primitive`, even if it has expired, or null if there is none.
 */
export function holderOf(lease: LeaseObject, primitive: Primitive): Holder | null {
  const { holderIdentity, leaseDurationSeconds, acquireTime = "", renewTime = "" } = lease.spec ?? {};
  if (!holderIdentity) return null;
  if (isHeldByQuorate(lease)) return annotatedHolder(lease, primitive);
  if (leaseDurationSeconds === undefined) {
    throw mismatch(`Lease "${lease.metadata.name}"`, "a holder without leaseDurationSeconds", "one that expires");
  }
  return { fence: 0n, record: { holderIdentity, leaseDurationSeconds, acquireTime, renewTime, value: holderIdentity } };
}

/**
 * Returns when the holder last wrote, in ms by the server's wall clock and rounded down to a second, or NaN if unknown.
 */
export function writtenAt(lease: LeaseObject, primitive: Primitive): number {
  const isNative = !isHeldByQuorate(lease);
  const isHolders = ({ fieldsV1 = {} }: ManagedFields): boolean =>
    isNative ? "f:spec" in fieldsV1 : `f:quorate/${primitive}` in (fieldsV1["f:metadata"]?.["f:annotations"] ?? {});
  const times = (lease.metadata.managedFields ?? []).filter(isHolders).map(({ time = "" }) => Date.parse(time));
  return times.length === 0 ? Number.NaN : Math.max(...times);
}

/**
 * Returns a copy of the Lease with the holder of `primitive` set, or removed if `record` is null. Omit `fence` for a
 * new holder: its fencing token will be the `resourceVersion` of this write.
 */
export function withHolder(
  lease: LeaseObject,
  primitive: Primitive,
  record: HolderRecord | null,
  fence?: bigint,
): LeaseObject {
  const otherPrimitive = primitive === "lock" ? "election" : "lock";
  const other = isHeldByQuorate(lease) ? annotatedHolder(lease, otherPrimitive) : null;
  const { value: _, ...shown } = record ?? other?.record ?? { holderIdentity: "", value: "" };
  const isTransition = record !== null && fence === undefined && lease.metadata.resourceVersion !== undefined;
  const spec = {
    ...lease.spec,
    ...shown,
    leaseDurationSeconds: Math.max(record?.leaseDurationSeconds ?? 1, other?.record.leaseDurationSeconds ?? 1),
    leaseTransitions: ((lease.spec?.leaseTransitions ?? 0) + Number(isTransition)) % 2 ** 31,
  };
  return withAnnotations(
    { ...lease, spec },
    {
      [`quorate/${primitive}`]: record === null ? undefined : JSON.stringify(record),
      [`quorate/${primitive}-fence`]: fence?.toString(),
      [`quorate/${otherPrimitive}`]: other === null ? undefined : JSON.stringify(other.record),
      [`quorate/${otherPrimitive}-fence`]: other?.fence.toString(),
    },
  );
}

/**
 * Returns a copy of the Lease that changes its version when written, but not its holders or their fencing tokens. The
 * new version makes a delayed write of claim `id` fail.
 */
export function withCancellation(lease: LeaseObject, id: string): LeaseObject {
  return withAnnotations(lease, {
    "quorate/canceled": id,
    "quorate/lock-fence": annotatedHolder(lease, "lock")?.fence.toString(),
    "quorate/election-fence": annotatedHolder(lease, "election")?.fence.toString(),
  });
}

/** Returns the `resourceVersion` of a stored Lease as a fencing token. */
export function versionOf({ metadata: { name, resourceVersion = "" } }: LeaseObject): bigint {
  if (/^\d+$/.test(resourceVersion)) return BigInt(resourceVersion);
  throw mismatch(`Lease "${name}"`, `resourceVersion "${resourceVersion}"`, "a number");
}

function withAnnotations(lease: LeaseObject, changes: Readonly<Record<string, string | undefined>>): LeaseObject {
  return { ...lease, metadata: { ...lease.metadata, annotations: { ...lease.metadata.annotations, ...changes } } };
}

function isHeldByQuorate(lease: LeaseObject): boolean {
  const holders = [annotatedHolder(lease, "lock"), annotatedHolder(lease, "election")];
  return holders.some((holder) => holder !== null && holder.record.holderIdentity === lease.spec?.holderIdentity);
}

function annotatedHolder(lease: LeaseObject, primitive: Primitive): Holder | null {
  const { name, annotations = {} } = lease.metadata;
  const key = `quorate/${primitive}`;
  const { [key]: text, [`${key}-fence`]: fence } = annotations;
  if (text === undefined) return null;
  const record = parseRecord(text);
  if (record === null || !/^\d+$/.test(fence ?? "0")) {
    throw mismatch(`Lease "${name}"`, `foreign data in its ${key} annotations`, "a holder record");
  }
  return { record, fence: fence === undefined ? versionOf(lease) : BigInt(fence) };
}

function parseRecord(text: string): HolderRecord | null {
  try {
    const record = JSON.parse(text) as HolderRecord;
    const strings = [record.holderIdentity, record.acquireTime, record.renewTime, record.value];
    return Number.isInteger(record.leaseDurationSeconds) && strings.every((one) => typeof one === "string")
      ? record
      : null;
  } catch {
    return null;
  }
}
