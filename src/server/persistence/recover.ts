/** Log recovery: finds the segments, replays them, and decides whether each group's data can be trusted. */

import type { Disk, GroupId } from "../../environment.ts";
import type { Entry, Position, SnapshotMeta } from "../consensus/engine.ts";
import { corrupt, repairAdvice } from "./errors.ts";
import { GroupLog } from "./group-log.ts";
import { decide, type GroupEvidence, type LogEnd } from "./recovery-policy.ts";
import { type GroupReplay, type Replay, type ReplayedSegment, replay, type SegmentFile } from "./replay.ts";
import { salvageStates } from "./salvage/states.ts";
import { decodeSegmentHeader, segmentHeaderBytes, sequenceOf } from "./segment.ts";
import type { StorageIdentity } from "./storage.ts";
import { doubtAboutEnd, ownHint, type Tail, type TailHint } from "./tail.ts";
import { readWhole } from "./whole-file.ts";

/**
 * The batch numbers that an untrusted member skips if its log's end is in doubt. The gap shows a later `quorate repair`
 * that batches may be missing, after the tail file has been rewritten.
 */
const UNKNOWN_BATCHES = 2 ** 32;

export interface RecoveredGroup {
  readonly log: GroupLog;
  readonly entries: readonly Entry[];
  readonly state: Uint8Array | null;
  readonly snapshot: SnapshotMeta | null;
  readonly untrusted: boolean;
  readonly findings: readonly string[];
  /** True if recovery reset the log to continue after position `log.last`. The reset must still be recorded on disk. */
  readonly needsReset: boolean;
}

export interface RecoveredLog {
  readonly groups: ReadonlyMap<GroupId, RecoveredGroup>;
  /** The result for any group that has no data on disk. */
  readonly emptyGroup: RecoveredGroup;
  /** The segments that hold the log, oldest first. */
  readonly segments: readonly ReplayedSegment[];
  /** Segments outside the log whose entries a snapshot covers. */
  readonly orphans: readonly string[];
  /** Segments outside the log that are damaged, or follow or precede damage. They may hold acknowledged entries. */
  readonly unusable: readonly string[];
  /** The state of the bytes after the last valid batch in the last of `segments`. */
  readonly rest: LogEnd;
  /** See `Storage.doubt`. */
  readonly doubt: string | null;
  /** The segment number, batch number and chain hash that the next segment continues from. */
  readonly sequence: number;
  readonly batch: number;
  readonly chain: number;
}

export interface RecoverOptions {
  readonly disk: Disk;
  /** The directory that contains the segments. */
  readonly directory: string;
  /** Segments with a different cluster or member ID are treated as damaged. */
  readonly identity: StorageIdentity;
  readonly tail: Tail | null;
  readonly snapshots: ReadonlyMap<GroupId, SnapshotMeta>;
  readonly repairable: boolean;
}

/**
 * Recovers the log without modifying the disk.
 * @throws QuorateError with code `DATA_CORRUPT` if data was lost and no peer can repair it, or if records with valid
 * checksums contradict each other
 */
export async function recoverLog(options: RecoverOptions): Promise<RecoveredLog> {
  const { disk, directory, identity, tail, snapshots } = options;
  const hint = ownHint(tail, identity);
  const files = await findSegments(disk, directory, identity);
  const chain = linkChain(files);
  const { result, skipped } = await bestReplay(options, chain, hint?.batch ?? 0);

  const unwritten = result.segments.filter(({ lastBatch }) => lastBatch === segmentHeaderBytes);
  const summaries = files.map((file) => ({ ...file, hasWrites: !unwritten.some(({ path }) => path === file.path) }));
  const reason = doubtAboutEnd(tail, identity, summaries);
  const doubt = reason === null ? null : `acknowledged writes may be missing from the end of the log: ${reason}`;
  const isBeyond = hint !== null && isHintBeyondLog(hint, result);
  const hinted = isBeyond ? "beyond" : doubt === null ? "reached" : "doubtful";
  const lost = result.end === "damaged" || isBeyond;
  const lastGood = result.segments.at(-1);
  const salvageFrom =
    lastGood?.sequence === chain[result.stoppedAt]?.sequence ? (lastGood?.end ?? 0) : segmentHeaderBytes;
  const states = lost
    ? await salvageStates(disk, chain, result.stoppedAt, salvageFrom)
    : new Map<GroupId, Uint8Array>();

  const recoverGroup = (id: GroupId | null): RecoveredGroup => {
    const found = id === null ? undefined : result.groups.get(id);
    const snapshot = (id === null ? undefined : snapshots.get(id)) ?? null;
    const state = (id === null ? undefined : states.get(id)) ?? found?.state ?? null;
    const joined = joinWithSnapshot(found, snapshot);
    const markedUntrusted = found?.markedUntrusted ?? false;
    const evidence: GroupEvidence = {
      end: result.end,
      hint: hinted,
      cover: joined.gap ? "gap" : "whole",
      markedUntrusted,
      repairable: options.repairable,
    };
    const { verdict, reasons } = decide(evidence);
    const location = result.where === "" ? "" : ` (${result.where})`;
    if (verdict === "refuse") throw unrepairableError(directory, id, reasons, location);
    const findings = reasons.length === 0 ? [] : [`${reasons.join("; ")}${location}`];
    if (doubt !== null && verdict === "distrust") findings.push(doubt);
    if (skipped !== "") findings.push(`skipped a damaged segment: snapshots cover all of its entries (${skipped})`);
    const { log, entries, needsReset } = joined;
    return { log, entries, state, snapshot, untrusted: verdict === "distrust", findings, needsReset };
  };

  const groups = new Map<GroupId, RecoveredGroup>();
  const ids = new Set([...result.groups.keys(), ...snapshots.keys(), ...states.keys()]);
  for (const id of [...ids].sort((one, other) => one - other)) groups.set(id, recoverGroup(id));
  const used = new Set(result.segments.map(({ sequence }) => sequence));
  const unused = files.filter(({ sequence }) => !used.has(sequence)).map(({ path }) => path);
  const isIntact =
    !lost && doubt === null && skipped === "" && [...groups.values()].every(({ untrusted }) => !untrusted);
  return {
    groups,
    emptyGroup: recoverGroup(null),
    segments: result.segments,
    orphans: isIntact ? unused : [],
    unusable: isIntact ? [] : unused,
    rest: lost || (doubt !== null && result.end === "torn") ? "damaged" : result.end,
    doubt,
    sequence: files.at(-1)?.sequence ?? 0,
    // Never reuse the numbers of lost batches, or an old tail hint could be taken to refer to a new batch.
    batch: Math.max(result.batch, hint?.batch ?? 0) + (doubt !== null && options.repairable ? UNKNOWN_BATCHES : 0),
    chain: result.chain,
  };
}

/** Returns the segment files in the directory, sorted by sequence number. */
async function findSegments(disk: Disk, directory: string, identity: StorageIdentity): Promise<SegmentFile[]> {
  const files: SegmentFile[] = [];
  for (const name of await disk.list(directory)) {
    const sequence = sequenceOf(name);
    if (sequence === null) continue;
    const path = `${directory}/${name}`;
    const header = decodeSegmentHeader(await readWhole(disk, path, segmentHeaderBytes));
    const file = await disk.open(path, "read");
    let size: number;
    try {
      size = await file.size();
    } finally {
      await file.close();
    }
    const isOwn =
      header?.sequence === sequence && header.clusterId === identity.clusterId && header.memberId === identity.memberId;
    files.push({ sequence, path, size, header: isOwn ? header : null });
  }
  return files.sort((one, other) => one.sequence - other.sequence);
}

/**
 * Follows the `previousSequence` links back from the newest segment, and returns the chain oldest first. If a header is
 * damaged, continues with the next older file.
 */
function linkChain(files: readonly SegmentFile[]): SegmentFile[] {
  const chain: SegmentFile[] = [];
  let at = files.length - 1;
  while (at >= 0) {
    const file = files[at];
    if (file === undefined) break;
    chain.unshift(file);
    const { header } = file;
    at = header === null ? at - 1 : files.findLastIndex(({ sequence }) => sequence === header.previousSequence);
  }
  return chain;
}

/**
 * Replays the whole chain. If that hits damage, replays from a later segment instead, provided that snapshots cover all
 * entries in the skipped segments.
 */
async function bestReplay(
  options: RecoverOptions,
  chain: readonly SegmentFile[],
  hintBatch: number,
): Promise<{ result: Replay; skipped: string }> {
  const { disk, snapshots } = options;
  const whole = await replay({ disk, chain, from: 0, snapshots, hintBatch });
  let last = whole;
  while (last.end === "damaged" && last.stoppedAt + 1 < chain.length) {
    last = await replay({ disk, chain, from: last.stoppedAt + 1, snapshots, hintBatch });
    const covered = [...last.groups].every(([id, group]) => !joinWithSnapshot(group, snapshots.get(id) ?? null).gap);
    if (last.end !== "damaged" && covered) return { result: last, skipped: whole.where };
  }
  return { result: whole, skipped: "" };
}

function isHintBeyondLog(hint: TailHint, result: Replay): boolean {
  if (hint.batch > result.batch) return true;
  return result.chainAtHint !== null && result.chainAtHint !== hint.chain;
}

interface JoinedLog {
  readonly log: GroupLog;
  readonly entries: readonly Entry[];
  readonly needsReset: boolean;
  readonly gap: boolean;
}

/**
 * Combines a replayed log with a snapshot. A snapshot contains only committed entries, so if the log does not contain
 * its position, the whole log is discarded, as when a leader's snapshot is installed.
 */
function joinWithSnapshot(found: GroupReplay | undefined, snapshot: SnapshotMeta | null): JoinedLog {
  const base: Position = snapshot ?? { index: 0, epoch: 0 };
  const emptyLog = (gap: boolean): JoinedLog => ({ log: new GroupLog(base), entries: [], needsReset: true, gap });
  if (found === undefined) return { ...emptyLog(false), needsReset: snapshot !== null };
  const { log, entries } = found;
  if (log.lastIndex < base.index) return emptyLog(false);
  if (log.firstIndex > base.index + 1) return emptyLog(true);
  const epoch = log.epochAt(base.index);
  if (epoch !== null && epoch !== base.epoch) return emptyLog(false);
  return { log, entries, needsReset: false, gap: false };
}

function unrepairableError(
  directory: string,
  group: GroupId | null,
  reasons: readonly string[],
  location: string,
): Error {
  const groupText = group === null ? "" : ` of group ${group}`;
  return corrupt(
    `the data${groupText} in ${directory} cannot be trusted, and no known peer can repair it: ${reasons.join("; ")}${location}. ` +
      `Nothing was changed. ${repairAdvice}`,
  );
}
