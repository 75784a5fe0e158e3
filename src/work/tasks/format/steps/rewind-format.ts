/**
 * The stored form of a rewind; see `../../admin/repair/rewind.ts`.
 *
 *     steps/<id>/id/#rewind/<rewind ID>   the token of the call. Every release keeps `id/` in archives and across continuations.
 *     steps/<id>/id/#rewound/<token>      its entry in the timeline, in an array so that no release takes it for a request
 *     steps/<id>/~rewind/<number>         a page of the journal, which one transaction applies and deletes
 *     g/w/<id>/rewind                     `staging <token>` or `applying <token>`, while the task is locked
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import { deleteOp, deletePrefixOp, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import type { TaskKeys } from "../task/keys.ts";
import { encodeJson, type StepKind, type TaskReference } from "../task/record.ts";
import { packItem, unpackArchive } from "./step-archive.ts";
import type { StepData, StepWrites } from "./step-format.ts";

export const JOURNAL = "~rewind/";
const ENTRIES = "id/#rewound/";
const ITEMS_PER_PAGE = 64;
/** Leaves space for the task's message and record. A larger value has a page of its own. */
const BYTES_PER_PAGE = 500_000;

/** What a rewind changes. A path that ends with a slash deletes that prefix. */
export interface RewindWork {
  readonly writes: StepWrites;
  /** The children to cancel. */
  readonly children: readonly TaskReference[];
}

export interface RewindLock {
  readonly phase: "staging" | "applying";
  /** Identifies one try of one call. It is not numeric, so a continuation does not take it for an old message's number. */
  readonly token: ByteString;
}

/** A rewind in the timeline of a task. */
export interface TaskRewind {
  /** In Unix milliseconds by the caller's clock. */
  readonly at: number;
  /** Absent unless the caller gave one. */
  readonly id?: string;
  readonly from: { readonly name: string; readonly occurrence: number; readonly kind: StepKind };
  readonly messages: "keep" | "discard";
  readonly sleeps: "restart" | "keep";
  /** The number of stored steps that it repeated. */
  readonly stepCount: number;
}

export function timelineEntry(token: ByteString, rewind: TaskRewind): readonly [ByteString, ByteString] {
  return [ENTRIES + token, encodeJson([rewind])];
}

/** Returns the rewinds, oldest first. */
export function rewindsIn(data: StepData): TaskRewind[] {
  return [...data]
    .flatMap(([path, stored]) => (path.startsWith(ENTRIES) ? (decodeJson(path, stored) as [TaskRewind]) : []))
    .sort((a, b) => a.at - b.at);
}

export function rewindIdPath(rewindId: string): ByteString {
  return `id/#rewind/${encodeURIComponent(rewindId)}`;
}

export function encodeLock({ phase, token }: RewindLock): ByteString {
  return `${phase} ${token}`;
}

export function decodeLock({ value }: KeyValue): RewindLock {
  const [phase, token = ""] = value.split(" ");
  return { phase: phase === "staging" ? phase : "applying", token };
}

/** Each write of the lock also shows the other clients that the rewind is not abandoned. */
export function lockOp(keys: TaskKeys, id: string, lock: RewindLock): RequestOp {
  return putOp(keys.rewinding(id), encodeLock(lock));
}

export function stepOps(root: ByteString, writes: Iterable<readonly [ByteString, ByteString | null]>): RequestOp[] {
  return Array.from(writes, ([path, value]) =>
    value === null ? (path.endsWith("/") ? deletePrefixOp : deleteOp)(root + path) : putOp(root + path, value),
  );
}

export function fitsOneTransaction({ writes, children }: RewindWork): boolean {
  if (children.length > 0 || writes.size > ITEMS_PER_PAGE) return false;
  return [...writes.values()].reduce((bytes, value) => bytes + (value?.length ?? 0), 0) <= BYTES_PER_PAGE;
}

/** Returns the pages by path, packed like an archive. The children come first, so that their outcomes are deleted too. */
export function encodeJournal({ writes, children }: RewindWork): (readonly [ByteString, ByteString])[] {
  const items = [
    ...children.map((child, at) => [`c${at}`, encodeJson(child)] as const),
    ...Array.from(writes, ([path, value]) => [(value === null ? "-" : "+") + path, value ?? ""] as const),
  ];
  const pages: [ByteString, ByteString][] = [];
  let count = 0;
  for (const [name, value] of items) {
    const [page, item] = [pages.at(-1), packItem(name, value)];
    if (page !== undefined && ++count < ITEMS_PER_PAGE && page[1].length + item.length <= BYTES_PER_PAGE) {
      page[1] += item;
    } else {
      pages.push([JOURNAL + hex(pages.length, 4), item]);
      count = 0;
    }
  }
  return pages;
}

/** @throws QuorateError `MALFORMED` */
export function decodePage({ key, value: packed }: Pick<KeyValue, "key" | "value">): RewindWork {
  const writes = new Map<ByteString, ByteString | null>();
  const children: TaskReference[] = [];
  for (const [name, value] of unpackArchive(key, packed)) {
    if (name.startsWith("c")) children.push(decodeJson(key, value) as TaskReference);
    else writes.set(name.slice(1), name.startsWith("+") ? value : null);
  }
  return { writes, children };
}
