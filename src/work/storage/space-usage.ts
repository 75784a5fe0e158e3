/** Estimates the space of task types, queues and topics from key counts and small samples. */

import type { Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { listNames } from "../../client/kv/list-names.ts";
import { prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import { inBackground } from "../../shared/arguments/background.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";

export const KINDS = ["task", "queue", "topic"] as const;

/** What a member charges to the quota for each key, in addition to the key and its value. */
export const KEY_OVERHEAD_BYTES = 128;
const SAMPLE_KEYS = 8;
const MAX_READ_BYTES = 32 * 1024 ** 2;
const MAX_MS = 10_000;
/** Matches the part of a key that determines what it holds. Histories are split by state, because their sizes differ. */
const SECTION = /^(?:n\/)?[^/]*\//;

export interface Usage {
  /** `<kind>/<name>//` */
  readonly prefix: ByteString;
  bytes: number;
  /** The part that is attached to leases, as finished tasks are. */
  leasedBytes: number;
}

export interface Survey {
  readonly usages: Usage[];
  /** False if a permission, a failure or a limit kept some names from being measured. */
  isComplete: boolean;
  readBytes: number;
}

/**
 * Never rejects, and makes one request at a time.
 * @param own the prefixes that this client writes. They come first, because its role may cover no others.
 */
export async function surveySpace(store: Store, own: ReadonlySet<ByteString>): Promise<Survey> {
  using ctx = new OperationContext(store.clock, inBackground({ timeoutMs: MAX_MS }));
  const survey: Survey = { usages: [], isComplete: true, readBytes: 0 };
  const skipDenied = (error: unknown): void => {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    survey.isComplete = false;
  };
  const measureOthers = async (kind: string): Promise<void> => {
    for await (const name of listNames(store, kind, ctx.callOptions())) {
      const prefix = `${kind}/${byteStringOfText(name)}//`;
      if (!own.has(prefix)) await measure(store, prefix, survey, ctx);
    }
  };
  try {
    for (const prefix of own) await measure(store, prefix, survey, ctx).catch(skipDenied);
    for (const kind of KINDS) await measureOthers(kind).catch(skipDenied);
  } catch {
    survey.isComplete = false;
  }
  return survey;
}

async function measure(store: Store, prefix: ByteString, survey: Survey, ctx: OperationContext): Promise<void> {
  const usage: Usage = { prefix, bytes: 0, leasedBytes: 0 };
  survey.usages.push(usage);
  const sectionOf = ({ key }: KeyValue): string | undefined => SECTION.exec(key.slice(prefix.length))?.[0];
  for (let from = prefix; survey.readBytes < MAX_READ_BYTES;) {
    const page = rangeRequest(from, { rangeEnd: prefixEnd(prefix), limit: SAMPLE_KEYS });
    const { kvs, more } = await store.range(page, ctx.callOptions());
    const last = kvs.at(-1);
    if (last === undefined) return;
    from = `${last.key}\0`;
    const section = sectionOf(last);
    let weight = 1;
    // A page that lies within one section is the sample for the rest of that section.
    if (more && section !== undefined && kvs.every((kv) => sectionOf(kv) === section)) {
      const rangeEnd = prefixEnd(prefix + section);
      const { count } = await store.range(rangeRequest(from, { rangeEnd, countOnly: true }), ctx.callOptions());
      weight += count / kvs.length;
      from = rangeEnd;
    }
    for (const { key, value, lease } of kvs) {
      const bytes = key.length + value.length + KEY_OVERHEAD_BYTES;
      survey.readBytes += bytes;
      usage.bytes += weight * bytes;
      if (lease !== 0n) usage.leasedBytes += weight * bytes;
    }
    if (!more) return;
  }
  survey.isComplete = false;
}
