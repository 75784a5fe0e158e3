/**
 * The schema announces all wake-up keys of a queue by one prefix, and all control keys by another, but a worker watches
 * only some of them. A writer therefore sends longer prefixes in a hint, which precedes the write's notification.
 */
import type { ByteString, TxnRequest } from "../../../shared/wire/kv.ts";
import { KEY_PATTERNS } from "../../../work/storage/key-patterns.ts";
import { MAX_PREFIX_BYTES } from "../sql/protocol.ts";
import { type ContendedLocks, changesLock, isLockPrefix, lockHintOf } from "./lock-hints.ts";
import { endOf } from "./wire.ts";

const { hintedKinds, hintedPath, watchedByFew } = KEY_PATTERNS;
/** The hex digits that end a prefix which a hint can refine. */
const REFINED = hintedKinds.map((kind) => Buffer.from(`//${kind}`).toString("hex"));
/** A notification holds less than 8,000 bytes. */
const MAX_HINT_BYTES = 7_000;

/**
 * Returns the longer prefixes, in hex. They cover every key that the request may write under the announced prefix.
 * Returns null if no hint could affect the request's notification.
 */
export function hintOf(request: TxnRequest, contended?: ContendedLocks): string | null {
  /** The announced prefix of each longer one. */
  const prefixes = new Map<ByteString, ByteString>();
  const otherRanges: (readonly [ByteString, ByteString])[] = [];
  let hasLock = false;
  const collect = (op: TxnRequest["success"][number]): void => {
    if (op.type === "range" || op.type === "empty") return;
    if (op.type === "txn") {
      op.request.success.forEach(collect);
      op.request.failure.forEach(collect);
      return;
    }
    const { key } = op.request;
    const rangeEnd = op.type === "deleteRange" ? op.request.rangeEnd : "";
    hasLock ||= changesLock({ key, rangeEnd });
    const isWithin = (length: number): boolean => rangeEnd === "" || rangeEnd.startsWith(key.slice(0, length));
    const at = key.indexOf("//") + 2;
    const hasPrefix = at > 1 && at < Math.min(key.length, MAX_PREFIX_BYTES);
    if (hasPrefix ? !hintedKinds.includes(key.charAt(at)) && isWithin(at + 1) : rangeEnd === "") return;
    const [hinted] = (hasPrefix && hintedPath.exec(key.slice(at))) || [];
    if (hinted !== undefined && isWithin(at + hinted.length)) {
      prefixes.set(key.slice(0, at) + hinted, key.slice(0, at + 1));
    } else otherRanges.push([key, endOf({ key, rangeEnd })]);
  };
  collect({ type: "txn", request });
  if (prefixes.size === 0 && otherRanges.length === 0) return hasLock ? lockHintOf(request, contended) : null;
  if (![...prefixes.keys()].some((longer) => watchedByFew.test(longer))) return "";
  const hint = [...prefixes]
    .filter(
      ([, prefix]) => !otherRanges.some(([start, end]) => prefix < end && prefix >= start.slice(0, prefix.length)),
    )
    .map(([longer]) => Buffer.from(longer, "latin1").toString("hex"))
    .join(" ");
  return hint.length <= MAX_HINT_BYTES ? hint : "";
}

/** Replaces each of a notification's prefixes with the longer ones that the hint has for it, if any. All are in hex. */
export function applyHint(prefixes: readonly string[], hint: string): readonly string[] {
  const hinted = hint.split(" ");
  return [...new Set(prefixes)].flatMap((prefix) => {
    const isRefined = REFINED.some((end) => prefix.endsWith(end)) || isLockPrefix(prefix);
    const longer = isRefined ? hinted.filter((word) => word.startsWith(prefix)) : [];
    return longer.length > 0 ? longer : prefix;
  });
}
