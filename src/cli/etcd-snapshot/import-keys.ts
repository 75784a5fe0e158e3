/** Builds the key tree and the history from etcd's `key` bucket, which lists the changes in revision order. */
import type { Leases } from "../../server/state-machine/leases.ts";
import { FIRST_REVISION, MAX_BUMPED_REVISION, type MvccInitialState } from "../../server/state-machine/mvcc.ts";
import { type KeyRecord, makeRecord, makeTombstone, recordBytes } from "../../server/state-machine/record.ts";
import { Tree } from "../../server/state-machine/tree.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import { decodeKeyValue } from "../../shared/wire/key-value-codec.ts";
import type { KeyValue } from "../../shared/wire/kv.ts";
import type { Entry } from "./bolt-format.ts";
import { damaged, quoted, unsupported } from "./errors.ts";
import type { ImportContext } from "./import-context.ts";
import { decodeRevision, decoding, type Revision } from "./schema.ts";

/** The memory for a key in its lease's set, while that set grows. */
const ATTACHMENT_BYTES = 64;

export interface KeyImport {
  /** -1 if etcd has never compacted. */
  readonly compactRevision: number;
  /** The keys are attached to these leases. */
  readonly leases: Leases;
  /** If false, values are checked and then replaced by empty ones. */
  readonly keepValues: boolean;
  /** If false, the history is checked, and the state is compacted at its revision. */
  readonly keepHistory: boolean;
  /** Returns the entries again. */
  readonly reread: () => Iterable<Entry>;
}

export function importKeys(entries: Iterable<Entry>, options: KeyImport, context: ImportContext): MvccInitialState {
  const { leases, keepValues, keepHistory, reread } = options;
  // Only the end of the history shows which values are live. A drained queue once had far more of them.
  const defersValues = keepValues && !keepHistory;
  const state = replay(entries, { ...options, keepValues: keepValues && !defersValues }, context);
  if (defersValues) fillValues(state.tree, reread(), context);
  return { ...state, liveBytes: attachLeases(state.tree, leases, context) };
}

function replay(
  entries: Iterable<Entry>,
  options: KeyImport,
  context: ImportContext,
): Omit<MvccInitialState, "liveBytes"> {
  const { compactRevision, leases, keepValues, keepHistory } = options;
  const historyStart = keepHistory ? compactRevision : Number.POSITIVE_INFINITY;
  let changesAtCompaction = 0;
  const tree = new Tree();
  const changes: KeyRecord[] = [];
  // A compaction can remove the newest change, so the store's revision is at least the compacted one.
  let last: Revision = { modRevision: checked(Math.max(compactRevision, FIRST_REVISION)), sub: 0, deleted: false };
  for (const entry of entries) {
    const revision = decodeRevision(entry.key);
    const { modRevision, deleted } = revision;
    const isCompacted = modRevision <= compactRevision;
    // `etcdutl --bump-revision` and `snapshot export` record a revision without changes as an empty entry.
    if (isCompacted && entry.value.length === 0) continue;
    const change = decodeChange(revision, entry.value);
    if (!isCompacted) last = requireNext(last, revision);

    const head = tree.get(change.key) ?? null;
    const key = head?.key ?? change.key;
    // An unfinished compaction has left superseded versions behind. A finished one has left gaps in its own revision.
    const dropsOlder = modRevision <= historyStart;
    const older = dropsOlder ? null : head;
    const sub = modRevision === compactRevision ? changesAtCompaction++ : revision.sub;
    const value = keepValues ? change.value : "";
    const lease = leases.get(change.lease)?.id ?? change.lease;
    const record = deleted
      ? makeTombstone(key, modRevision, sub, older)
      : makeRecord(key, change.createRevision, modRevision, change.version, value, lease, sub, false, older);

    if (dropsOlder && head !== null && head.modRevision < historyStart) context.retain(-recordBytes(head));
    if (!deleted || modRevision >= historyStart) context.retain(recordBytes(record));
    if (dropsOlder && deleted) tree.delete(key);
    else tree.set(record);
    if (modRevision >= historyStart) changes.push(record);
  }
  const revision = checked(last.modRevision);
  return { tree, revision, compactRevision: keepHistory ? compactRevision : revision, changes };
}

/** Gives the live keys their values. Nothing has read their records yet. */
function fillValues(tree: Tree, entries: Iterable<Entry>, context: ImportContext): void {
  for (const entry of entries) {
    const revision = decodeRevision(entry.key);
    if (revision.deleted || entry.value.length === 0) continue;
    const { key, value } = decodeChange(revision, entry.value);
    const record = tree.get(key);
    if (record?.modRevision !== revision.modRevision) continue;
    context.retain(value.length - record.value.length);
    Object.assign(record, { value });
  }
}

function decodeChange({ modRevision, sub, deleted }: Revision, bytes: Buffer): KeyValue {
  const name = (): string => `change ${sub} of revision ${modRevision}`;
  const change = decoding(name, () => decodeKeyValue(bytes));
  const { key, createRevision, version } = change;
  const isPut =
    change.modRevision === modRevision &&
    createRevision > FIRST_REVISION &&
    createRevision <= modRevision &&
    version > 0;
  if (key === "" || modRevision <= FIRST_REVISION || !Number.isSafeInteger(sub) || !(deleted || isPut))
    throw damaged(`the file is damaged: ${name()} has an invalid key, revision or version`);
  return change;
}

function requireNext(last: Revision, next: Revision): Revision {
  const isSameRevision = next.modRevision === last.modRevision;
  if (isSameRevision ? next.sub === last.sub + 1 : next.modRevision === last.modRevision + 1 && next.sub === 0)
    return next;
  throw damaged(
    `the file is damaged: changes are missing between revisions ${last.modRevision} and ${next.modRevision}`,
    "use another member's snapshot, or accept the loss: compact etcd to its current revision, and save a new snapshot",
  );
}

function checked(revision: number): number {
  if (revision <= MAX_BUMPED_REVISION) return revision;
  throw unsupported(
    `the revision is ${revision}, but the limit is ${MAX_BUMPED_REVISION}`,
    "copy the keys with etcdctl make-mirror, which gives them new revisions",
  );
}

/** Returns the size of the live keys. */
function attachLeases(tree: Tree, leases: Leases, context: ImportContext): number {
  let liveBytes = 0;
  tree.visit("", null, true, (record) => {
    liveBytes += recordBytes(record);
    if (record.lease === 0n) return true;
    if (leases.get(record.lease) === null) {
      context.report(
        "keys whose lease no longer exists never expire in etcd, and are restored without a lease",
        quoted(textOf(record.key)),
      );
      // Nothing has read the record yet, and the history shares it.
      Object.assign(record, { lease: 0n });
    } else {
      context.retain(ATTACHMENT_BYTES);
      leases.attach(record.key, record.lease, 0n);
    }
    return true;
  });
  return liveBytes;
}
