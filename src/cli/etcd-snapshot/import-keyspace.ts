/** Builds a keyspace from the buckets of an etcd database. Members and alarms belong to the old cluster, and are omitted. */
import { fromBinary } from "@bufbuild/protobuf";
import { Alarms, AlarmType } from "../../server/state-machine/alarms.ts";
import { Keyspace } from "../../server/state-machine/keyspace.ts";
import { LEASE_BYTES, Leases } from "../../server/state-machine/leases.ts";
import { Members } from "../../server/state-machine/members.ts";
import { AlarmMemberSchema } from "../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import type { Entry } from "./bolt-format.ts";
import type { BoltReader } from "./bolt-reader.ts";
import { damaged, quoted, unsupported } from "./errors.ts";
import { importAuth } from "./import-auth.ts";
import { ImportContext } from "./import-context.ts";
import { importKeys } from "./import-keys.ts";
import { BUCKET_NAMES, type BucketName, COMPACTION_KEYS, decodeLease, decodeRevision, decoding } from "./schema.ts";

/** Without one of these, data would be missing or authentication would be off. etcd creates them at its first start. */
const REQUIRED_BUCKETS: readonly BucketName[] = ["key", "meta", "lease", "auth", "authUsers", "authRoles"];
/** etcd records a storage version since 3.6. */
const KNOWN_VERSIONS = /^(3\.[0-7]\.\d{1,4})?$/;

export interface ImportOptions {
  readonly sha256: Buffer;
  /** The memory that the keyspace may use. */
  readonly maxBytes: number;
  /** If false, the keyspace has empty values, and is good only for counting. */
  readonly keepValues: boolean;
  /** If false, the keyspace is compacted at its revision, and its values need a second call of `buckets`. Default: true. */
  readonly keepHistory?: boolean;
}

export interface Imported {
  readonly keyspace: Keyspace;
  /** The storage version, or "" before etcd 3.6. */
  readonly version: string;
  readonly warnings: readonly string[];
}

export function importKeyspace(
  reader: Pick<BoltReader, "buckets">,
  { sha256, maxBytes, keepValues, keepHistory = true }: ImportOptions,
): Imported {
  const context = new ImportContext(maxBytes, keepHistory);
  const bucket = findBuckets(reader, context);
  const { version, compactRevision } = readMeta(bucket("meta"));
  reportCorruption(bucket("alarm"), context);
  const auth = importAuth(bucket, sha256, context);
  const leases = new Leases();
  for (const entry of bucket("lease")) {
    context.retain(LEASE_BYTES);
    leases.restore(decodeLease(entry));
  }
  const reread = (): Iterable<Entry> => new Map(reader.buckets()).get("key") ?? [];
  const mvcc = importKeys(bucket("key"), { compactRevision, leases, keepValues, keepHistory, reread }, context);
  const keyspace = new Keyspace({}, { mvcc, leases, auth, alarms: new Alarms(), members: new Members() });
  return { keyspace, version, warnings: context.warnings() };
}

function findBuckets(
  reader: Pick<BoltReader, "buckets">,
  context: ImportContext,
): (name: BucketName) => Iterable<Entry> {
  const buckets = new Map<string, Iterable<Entry>>();
  for (const [name, entries] of reader.buckets()) {
    if (BUCKET_NAMES.some((known) => known === name)) buckets.set(name, entries);
    else context.report("buckets that etcd does not use are omitted", quoted(name));
  }
  const missing = REQUIRED_BUCKETS.find((name) => !buckets.has(name));
  if (missing !== undefined)
    throw damaged(
      `this bbolt database has no bucket "${missing}", so it is damaged or is not etcd's`,
      "pass a file written by etcdctl snapshot save",
    );
  return (name) => buckets.get(name) ?? [];
}

function readMeta(entries: Iterable<Entry>): { readonly version: string; readonly compactRevision: number } {
  let version = "";
  let compactRevision = -1;
  for (const { key, value } of entries) {
    const name = key.toString("latin1");
    if (name === "storageVersion") version = value.toString("latin1", 0, 100);
    // etcd completes an unfinished compaction when it starts.
    if (COMPACTION_KEYS.includes(name)) compactRevision = Math.max(compactRevision, decodeRevision(value).modRevision);
  }
  if (!KNOWN_VERSIONS.test(version))
    throw unsupported(
      `the storage version is ${quoted(version)}, but this release reads the snapshots of etcd 3.4 to 3.7`,
      "upgrade Quorate, or run quorate backup against that etcd, then quorate restore",
    );
  return { version, compactRevision };
}

function reportCorruption(alarms: Iterable<Entry>, context: ImportContext): void {
  for (const { key } of alarms) {
    const { memberID, alarm } = decoding(
      () => "an alarm",
      () => fromBinary(AlarmMemberSchema, key),
    );
    if ((alarm as number) === AlarmType.corrupt)
      context.report(
        "etcd had a CORRUPT alarm, so the data may be wrong if the snapshot is from one of these members (0 is any)",
        memberID.toString(16),
      );
  }
}
