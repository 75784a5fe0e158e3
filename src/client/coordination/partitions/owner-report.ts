/** Reads which processes own the partitions of a set, for the CLI and the dashboard. It never writes. */
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { getPrefixOp, readKeys, readNamed } from "../../kv/multi-read.ts";
import { decodeOwner, partitionsLayout } from "./layout.ts";
import type { Ownership } from "./ownership.ts";

export interface PartitionReport {
  readonly partition: number;
  /** `instanceId` is null if the process has none, or is leaving. `lease` is hexadecimal. */
  readonly owner: {
    readonly value: string;
    readonly instanceId: string | null;
    readonly fence: string;
    readonly lease: string;
  } | null;
  /** Set if the owner's handler keeps failing. The error is "" if it was not stored. */
  readonly failure?: { readonly error: string };
}

/** One running call of `own()`. */
export interface ProcessReport {
  /** Null if the process has none, or is leaving. */
  readonly instanceId: string | null;
  /** Null if the process owns no partition, because only those store it. */
  readonly value: string | null;
  readonly partitions: readonly number[];
  /** Those of its partitions whose handler keeps failing. */
  readonly failing: readonly number[];
}

/** Makes two requests, so `partitions` must fit into one transaction. */
export async function readOwners(
  store: Store,
  set: Ownership,
  partitions: readonly number[],
  call: CallOptions,
): Promise<PartitionReport[]> {
  const { owners, members } = partitionsLayout(set.name);
  const locks = await readKeys(
    store,
    partitions.map((partition) => owners + partition),
    call,
  );
  const memberKeys = new Set(Array.from(locks.values(), (lock) => members + ownerIn(lock).member));
  const joined = await readKeys(store, [...memberKeys], call);
  return partitions.map((partition): PartitionReport => {
    const lock = locks.get(owners + partition);
    if (lock === undefined) return { partition, owner: null };
    const { member, value } = ownerIn(lock);
    const instanceId = instanceIdIn(joined.get(members + member));
    const owner = { value, instanceId, fence: String(lock.createRevision), lease: lock.lease.toString(16) };
    const error = failureOf(set, partition, member);
    return error === undefined ? { partition, owner } : { partition, owner, failure: { error } };
  });
}

/** Returns every process that has joined or still owns a partition, ordered by `instanceId` and `value`. */
export async function readProcesses(store: Store, set: Ownership, call: CallOptions): Promise<ProcessReport[]> {
  const layout = partitionsLayout(set.name);
  const reads = { owners: getPrefixOp(layout.owners), members: getPrefixOp(layout.members) };
  const { owners, members } = await readNamed(store, reads, call);
  const joined = new Map(members.kvs.map((kv) => [kv.key.slice(layout.members.length), kv]));
  const locks = Map.groupBy(owners.kvs, (lock) => ownerIn(lock).member);
  const processes = Array.from(new Set([...joined.keys(), ...locks.keys()]), (member): ProcessReport => {
    const held = locks.get(member) ?? [];
    const partitions = held.map(({ key }) => Number(key.slice(layout.owners.length))).sort((a, b) => a - b);
    return {
      instanceId: instanceIdIn(joined.get(member)),
      value: held[0] === undefined ? null : ownerIn(held[0]).value,
      partitions,
      failing: partitions.filter((partition) => failureOf(set, partition, member) !== undefined),
    };
  });
  const labelOf = ({ instanceId, value }: ProcessReport): string => `${instanceId ?? ""} ${value ?? ""}`;
  return processes.sort((a, b) => (labelOf(a) < labelOf(b) ? -1 : 1));
}

function ownerIn(lock: KeyValue): ReturnType<typeof decodeOwner> {
  return decodeOwner(textOf(lock.value));
}

function instanceIdIn(member: KeyValue | undefined): string | null {
  return member === undefined || member.value === "" ? null : textOf(member.value);
}

/** Just after a handover, the stored failure is still the previous owner's. */
function failureOf({ failures }: Ownership, partition: number, member: string): string | undefined {
  const failure = failures.get(partition);
  return failure?.member === member ? failure.error : undefined;
}
