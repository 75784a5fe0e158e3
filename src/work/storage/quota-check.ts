/**
 * Warns before tasks and messages fill a cluster's quota or memory. The client's own writes trigger the check, so it has
 * no timer, and an idle client makes no request.
 */

import type { QuotaStatus, Store, StoreQuota } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import { KEY_OVERHEAD_BYTES, KINDS, type Survey, surveySpace, type Usage } from "./space-usage.ts";

/** Each of these fractions of the quota is reported once, and again after usage has fallen `HYSTERESIS` below it. */
const LEVELS = [0.5, 0.7, 0.9];
const HYSTERESIS = 0.1;
/** A check is due after this many bytes, and then after `INTERVAL_MS` or `STEP` of the quota, whichever comes first. */
const MIN_BYTES = 64 * 1024;
const INTERVAL_MS = 60_000;
const STEP = 0.01;
const ETCD_DEFAULT_QUOTA_BYTES = 2 * 1024 ** 3;
const MAX_OWN_PREFIXES = 256;
const MAX_NAMED = 5;
const PREFIX = new RegExp(`^(?:${KINDS.join("|")})/.+?//`);

/** Does nothing if the store has no quota or already has a check. */
export function warnBeforeQuota(store: Store): void {
  const { quota } = store;
  if (quota === undefined || quota.onWrite !== undefined) return;
  const check = new QuotaCheck(store, quota);
  quota.onWrite = (ops) => check.onWrite(ops);
}

/** Returns a store's size and the size at which its writes fail, or null if it has no quota. */
export async function readSpace({ quota }: Store): Promise<{ sizeBytes: number; limitBytes: number } | null> {
  const status = await quota?.status();
  if (status === undefined || quotaOf(status) <= 0) return null;
  return { sizeBytes: status.sizeBytes, limitBytes: status.memoryLimitBytes ?? quotaOf(status) };
}

/** Older versions of etcd do not report their quota. One that has outgrown the default has another. */
function quotaOf({ quotaBytes, sizeBytes, isEtcd }: QuotaStatus): number {
  return quotaBytes || (isEtcd && sizeBytes <= ETCD_DEFAULT_QUOTA_BYTES ? ETCD_DEFAULT_QUOTA_BYTES : 0);
}

class QuotaCheck {
  readonly #store: Store;
  readonly #quota: StoreQuota;
  readonly #own = new Set<ByteString>();
  #lastPrefix: ByteString | undefined;
  #writtenBytes = 0;
  #stepBytes = 0;
  #checkedAt = 0;
  #reportedLevels = 0;
  #state: "idle" | "checking" | "denied" = "idle";

  constructor(store: Store, quota: StoreQuota) {
    this.#store = store;
    this.#quota = quota;
  }

  onWrite(ops: readonly RequestOp[]): void {
    this.#count(ops);
    this.#checkIfDue();
  }

  #count(ops: readonly RequestOp[]): void {
    for (const op of ops) {
      if (op.type === "txn") this.#count(op.request.success);
      if (op.type !== "put") continue;
      const { key, value } = op.request;
      if (this.#lastPrefix === undefined || !key.startsWith(this.#lastPrefix)) {
        this.#lastPrefix = PREFIX.exec(key)?.[0];
        if (this.#lastPrefix === undefined) continue;
        if (this.#own.size < MAX_OWN_PREFIXES) this.#own.add(this.#lastPrefix);
      }
      this.#writtenBytes += key.length + value.length + KEY_OVERHEAD_BYTES;
    }
  }

  #checkIfDue(): void {
    if (this.#state !== "idle" || this.#writtenBytes < MIN_BYTES) return;
    const now = this.#store.clock.now();
    if (this.#writtenBytes < this.#stepBytes && now - this.#checkedAt < INTERVAL_MS) return;
    this.#state = "checking";
    this.#checkedAt = now;
    this.#writtenBytes = 0;
    // This applies until the quota is known, so that a check that keeps failing stays rare.
    this.#stepBytes ||= STEP * ETCD_DEFAULT_QUOTA_BYTES;
    const finish = (error: unknown): void => {
      this.#state = hasCode(error, "PERMISSION_DENIED") ? "denied" : "idle";
      this.#checkIfDue();
    };
    outsideTrace(() => this.#check()).then(finish, finish);
  }

  async #check(): Promise<void> {
    const status = await this.#quota.status();
    const [{ sizeBytes }, quotaBytes] = [status, quotaOf(status)];
    if (quotaBytes <= 0) return;
    const limitBytes = status.memoryLimitBytes ?? quotaBytes;
    this.#stepBytes = STEP * limitBytes;
    const levelsAt = (fraction: number): number => LEVELS.filter((level) => fraction >= level).length;
    const used = sizeBytes / limitBytes;
    this.#reportedLevels = Math.min(this.#reportedLevels, levelsAt(used + HYSTERESIS));
    if (levelsAt(used) <= this.#reportedLevels) return;
    this.#reportedLevels = levelsAt(used);
    const message = warningOf(status, limitBytes, await surveySpace(this.#store, new Set(this.#own)));
    const fields = { sizeBytes, quotaBytes, ...(limitBytes < quotaBytes ? { limitBytes } : {}) };
    logOf(this.#store.clock).warn(message, "QUORATE_STORAGE_QUOTA", fields);
  }
}

function warningOf(status: QuotaStatus, limitBytes: number, { usages, isComplete }: Survey): string {
  const { sizeBytes, isEtcd } = status;
  const quota = status.quotaBytes === 0 ? "etcd's default quota" : "its quota";
  const isMemory = status.memoryLimitBytes !== undefined;
  const largest = usages.filter(({ bytes }) => bytes >= sizeBytes / 200).sort((a, b) => b.bytes - a.bytes);
  const parts = [
    `the store uses ${Math.floor((100 * sizeBytes) / limitBytes)}% of ${isMemory ? "its memory limit" : quota} (${mib(sizeBytes)} of ${mib(limitBytes)}), at which writes and locks fail with NO_SPACE`,
    ...largest.slice(0, MAX_NAMED).map(describe),
  ];
  if (!isComplete) parts.push("this client could not measure all task types, queues and topics");
  else if (usages.reduce((sum, { bytes }) => sum + bytes, 0) < sizeBytes / 2)
    parts.push("most of the space seems to be outside tasks, queues and topics");
  if (isEtcd) parts.push("etcd also counts old revisions, so set --auto-compaction-retention and run `etcdctl defrag`");
  const remedy = isMemory
    ? "the memory or heap limit (--max-old-space-size) of every member"
    : `--quota-backend-bytes${isEtcd ? "" : " (quotaBackendBytes in start())"}`;
  parts.push(`for more space, raise ${remedy}`);
  return parts.join("; ");
}

function describe({ prefix, bytes, leasedBytes }: Usage): string {
  const kind = prefix.slice(0, prefix.indexOf("/"));
  const subject = `${kind} ${JSON.stringify(textOf(prefix.slice(kind.length + 1, -2)))} holds about ${mib(bytes)}`;
  if (kind === "topic") return `${subject}: lower its retainBytes`;
  if (kind === "queue") return `${subject}: add consumers, remove dead letters or set maxLength`;
  return leasedBytes >= bytes / 2
    ? `${subject}, mostly in finished tasks: set keepLatest to delete them, or lower keepMs or keepMsByState for later ones`
    : `${subject}, mostly in unfinished tasks: add workers or set maxLength, or in a group await settled() after each add (keepMs and keepLatest limit the finished ones)`;
}

function mib(bytes: number): string {
  return `${Number((bytes / 1024 ** 2).toFixed(bytes < 1024 ** 2 ? 2 : 1))} MiB`;
}
