/** Lists one level of the keyspace, skipping over the keys in each folder. */
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { readableNames } from "../../../client/kv/list-names.ts";
import type { Entry } from "../../../index.ts";
import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { Context } from "../route.ts";
import { escapeBytes, unescapeBytes } from "./escaped-bytes.ts";

export interface Listing {
  readonly prefix?: string;
  /** The `next` of the previous page. */
  readonly cursor?: string;
}

export const LISTING: Spec<Listing> = { prefix: is.text, cursor: is.text };

export interface Paged<Row> {
  readonly rows: readonly Row[];
  readonly next: string | null;
  /** Set if the user may not read the whole list, and gets the part that its roles allow. */
  readonly isPartial?: true;
}

interface Child {
  readonly key: Buffer;
  /** Null for a folder. */
  readonly entry: Entry | null;
}

const PAGE_SIZE = 50;
const BATCH_SIZE = 100;
/**
 * A page ends early after this time, once it has `MIN_ROWS` rows. Requests can be slow, because etcd counts the whole
 * range for each one.
 */
const BUDGET_MS = 400;
const MIN_ROWS = 10;

export async function children(
  { q, call }: Context,
  prefix: Buffer,
  delimiter: string,
  cursor = "",
): Promise<Paged<Child>> {
  const kv = prefix.length === 0 ? q.kv : q.kv.namespace(prefix);
  const deadline = performance.now() + BUDGET_MS;
  const rows: Child[] = [];
  let from = unescapeBytes(cursor);
  do {
    const batch = await Array.fromAsync(kv.range({ from }, { ...call, keysOnly: true, limit: BATCH_SIZE }));
    for (const entry of batch) {
      const rest = Buffer.from(entry.keyBytes);
      if (rest.compare(from) < 0) continue;
      if (rows.length === PAGE_SIZE) return { rows, next: escapeBytes(from) };
      const key = Buffer.concat([prefix, rest]);
      const at = key.indexOf(delimiter, Math.max(0, prefix.length - delimiter.length + 1));
      const end = at + delimiter.length;
      rows.push(at < 0 ? { key, entry } : { key: key.subarray(0, end), entry: null });
      from =
        at < 0
          ? Buffer.concat([rest, Buffer.of(0)])
          : Buffer.concat([key.subarray(prefix.length, end - 1), Buffer.of(key.readUint8(end - 1) + 1)]);
    }
    if (batch.length < BATCH_SIZE) return { rows, next: null };
  } while (rows.length < MIN_ROWS || performance.now() < deadline);
  return { rows, next: escapeBytes(from) };
}

/** A page of the objects stored under `<kind>/<name>//`, each described by `describe`. */
export async function namedObjects<Row>(
  context: Context,
  kind: string,
  listing: Listing,
  describe: (name: string) => Promise<Row>,
): Promise<Paged<Row>> {
  const page = await allNames(context, kind, listing).catch((error: unknown) => {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    return permittedNames(context, kind, listing);
  });
  return { ...page, rows: await Promise.all(page.rows.filter((name) => name !== "").map(describe)) };
}

async function allNames(context: Context, kind: string, { prefix = "", cursor }: Listing): Promise<Paged<string>> {
  const { rows, next } = await children(context, Buffer.from(`${kind}/${prefix}`), "//", cursor);
  const names = rows.filter(({ entry }) => entry === null).map(({ key }) => key.toString().slice(kind.length + 1, -2));
  return { rows: names, next };
}

/** Its cursor is an offset. */
async function permittedNames(
  { q, call }: Context,
  kind: string,
  { prefix = "", cursor }: Listing,
): Promise<Paged<string>> {
  using ctx = new OperationContext(q.store.clock, call);
  const [offset, names] = [Number(cursor) || 0, [] as string[]];
  const end = offset + PAGE_SIZE;
  for await (const name of readableNames(q.store, kind, ctx))
    if (name.startsWith(prefix) && names.push(name) > end) break;
  return { rows: names.slice(offset, end), next: names.length > end ? String(end) : null, isPartial: true };
}
