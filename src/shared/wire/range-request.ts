import { type ByteString, type RangeRequest, SortOrder, SortTarget } from "./kv.ts";

/** Builds a range request for `key`. Fields that `options` does not set get their protobuf defaults. */
export function rangeRequest(key: ByteString, options: Partial<Omit<RangeRequest, "key">> = {}): RangeRequest {
  return {
    key,
    rangeEnd: "",
    limit: 0,
    revision: 0,
    sortOrder: SortOrder.none,
    sortTarget: SortTarget.key,
    serializable: false,
    keysOnly: false,
    countOnly: false,
    minModRevision: 0,
    maxModRevision: 0,
    minCreateRevision: 0,
    maxCreateRevision: 0,
    ...options,
  };
}
