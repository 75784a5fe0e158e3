/** Reads a range in pages of a fixed size. `value-scan.ts` adapts the size to the values instead. */

import type { KeyValue, RangeRequest, RangeResult } from "../../shared/wire/kv.ts";
import type { Reply, Store } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";

/** Without `more`, a page that is not full is the last. */
interface Page {
  readonly kvs: readonly KeyValue[];
  readonly more?: boolean;
}

/** Yields the pages of `request`, which has a `limit`, in ascending order. There is at least one. They are not a snapshot. */
export async function* pagesFrom<Read extends Page>(
  request: RangeRequest,
  read: (request: RangeRequest) => Promise<Read>,
): AsyncGenerator<Read, void, undefined> {
  for (let { key } = request; ;) {
    const page = await read({ ...request, key });
    const last = (page.more ?? page.kvs.length >= request.limit) ? page.kvs.at(-1) : undefined;
    yield page;
    if (last === undefined) return;
    key = `${last.key}\0`;
  }
}

/** Like `pagesFrom`, with one plain read of the store for each page. */
export function readPages(
  store: Store,
  request: RangeRequest,
  ctx: OperationContext,
): AsyncGenerator<Reply<RangeResult>, void, undefined> {
  return pagesFrom(request, (page) => ctx.race(store.range(page, ctx.callOptions())));
}
