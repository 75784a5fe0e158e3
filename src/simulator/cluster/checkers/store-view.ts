/** The current and past states of a store, as a call observes them. The view may cover only some keys. */
import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { KeyRange } from "./key-range.ts";

export interface StoreView {
  /**
   * Returns the live keys in `range` that the view covers, sorted by key. Reads the state at `revision`, or the current
   * state if `revision` is null.
   */
  liveKvs(range: KeyRange, revision: number | null): readonly KeyValue[];
  /** Whether the view knows all keys that could be in a range. */
  covers(range: KeyRange): boolean;
}
