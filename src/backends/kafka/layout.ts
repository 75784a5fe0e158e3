/** Defines the stored format of names and offsets, which must not change. See `docs/internals/brokers.md`. */
import { createHash } from "node:crypto";
import { badValue } from "../../shared/arguments/check.ts";

const LEGAL_TOPIC = /^[\w.-]{1,249}$/;
const RESERVED = /^__|^\.\.?$|[._](?:name|dead|replay)-[\da-f]{32}$/;
const MAX_GROUP_LENGTH = 249;
const READABLE_LENGTH = 200;

export function topicName(name: string): string {
  return LEGAL_TOPIC.test(name) && !RESERVED.test(name) ? name : derivedName("name", name);
}

export function groupId(name: string): string {
  const isOrdinary = name.length <= MAX_GROUP_LENGTH && /^\P{Cc}+$/u.test(name) && name.trim() !== "";
  return isOrdinary && !RESERVED.test(name) ? name : derivedName("name", name);
}

/**
 * Derives a Kafka name from `parts`. The readable part comes first, so that a prefix ACL for a topic also covers its
 * dead letters.
 */
export function derivedName(kind: "name" | "dead" | "replay", ...parts: readonly string[]): string {
  const readable = parts
    .join(".")
    .replace(/^__|[^\w.-]/g, "-")
    .slice(0, READABLE_LENGTH);
  return `${readable}.${kind}-${createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 32)}`;
}

export function formatOffset(partition: number, offset: number): string {
  return `${partition}:${offset}`;
}

export function parseOffset(text: unknown, call: string): { readonly partition: number; readonly offset: number } {
  const match = typeof text === "string" ? /^(\d{1,9}):(\d{1,15})$/.exec(text) : null;
  if (match === null)
    throw badValue(text, call, "offset", 'give one from a message or from publish(), such as "3:1041"');
  return { partition: Number(match[1]), offset: Number(match[2]) };
}
