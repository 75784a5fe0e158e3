/** Counts key-value operations for metrics. The counts are local to a member, and not part of the replicated state. */
import type { PutRequest } from "../../shared/wire/kv.ts";

export class OperationCounts {
  ranges = 0;
  puts = 0;
  putBytes = 0;
  deletes = 0;
  /** As in etcd, counts only transactions with more than one comparison or operation. */
  txns = 0;

  put({ key, value }: PutRequest): void {
    this.puts++;
    this.putBytes += key.length + value.length;
  }
}
