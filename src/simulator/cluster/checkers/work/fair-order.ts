/**
 * Checks `perKey.fair` at all times, also during faults. A fault can hold up an admission or a watch for any time, so this
 * counts only how often one worker takes a ticket of the busy key instead of a task that it must know:
 *
 * - another key's task with an earlier ticket, because a worker learns of tickets in order
 * - a task without a ticket, such as that of a crashed worker, because a worker's scans see its own claims
 *
 * The count starts again whenever a task that may rightly come first is claimed.
 */
import { messageIdOf } from "../../../../work/storage/layout.ts";
import type { Coverage } from "../../coverage.ts";
import type { ReferenceHistory, Violation } from "../../history.ts";
import { FAIR_TYPE } from "../../work/history.ts";
import { violation } from "../describe.ts";

const PREFIX = `task/${FAIR_TYPE}//`;
const TASKS_PER_HANDLER = 3;
/** A worker scans the partitions of others, which may be frozen, once in this many claims. */
const CLAIMS_PER_FULL_SCAN = 8;

interface Queued {
  readonly id: string;
  /** When it last changed. */
  revision: number;
  isClaimed: boolean;
  ticket: "busy" | "other" | null;
  /** By worker: how often it was passed over. */
  readonly passed: Map<string, number>;
}

type Change = ReferenceHistory["changes"][number];

/** @param concurrency of each worker */
export function checkFairOrder(
  { changes }: ReferenceHistory,
  concurrency: number,
  coverage: Coverage,
): Violation | null {
  const queue = new Map<string, Queued>();
  for (const change of changes) {
    const claims = under(change, "c/").filter(({ type }) => type === "put");
    const usedTickets = new Set(under(change, "g/ticket/").map(({ kv }) => messageIdOf(kv.key)));
    for (const { kv } of claims) {
      const claimed = queue.get(messageIdOf(kv.key));
      if (claimed === undefined) continue;
      const taken = usedTickets.has(claimed.id) ? claimed : { ...claimed, ticket: null };
      for (const waiting of queue.values()) recordClaim(waiting, taken, kv.value);
    }
    apply(queue, change, coverage);
    for (const { id, revision, ticket, passed } of queue.values()) {
      const bound = TASKS_PER_HANDLER * concurrency + (ticket === null ? CLAIMS_PER_FULL_SCAN : 0);
      const [worker, count] = [...passed].find(([, each]) => each > bound) ?? [];
      if (worker === undefined) continue;
      const task = `${id}, runnable ${ticket === null ? "without" : "with"} a ticket since ${revision}`;
      return violation(
        "fair order",
        `by ${change.revision}, ${worker} took ${count} tasks of the busy key before ${task}`,
      );
    }
  }
  return null;
}

function recordClaim(waiting: Queued, taken: Queued, worker: string): void {
  const { ticket, passed } = waiting;
  if (waiting.isClaimed || ticket === "busy") return;
  if (taken.ticket === "busy") {
    if (ticket === null || taken.revision > waiting.revision) passed.set(worker, (passed.get(worker) ?? 0) + 1);
  } else if (
    taken.ticket === ticket &&
    (ticket === null ? taken.id < waiting.id : taken.revision <= waiting.revision)
  ) {
    passed.clear();
  }
}

function apply(queue: Map<string, Queued>, change: Change, coverage: Coverage): void {
  const { revision } = change;
  for (const { type, kv } of under(change, "m/")) {
    const id = messageIdOf(kv.key);
    if (type === "delete") queue.delete(id);
    else if (!queue.has(id)) queue.set(id, { id, revision, isClaimed: false, ticket: null, passed: new Map() });
  }
  const update = (key: string, fields: Partial<Queued>): void => {
    const queued = queue.get(messageIdOf(key));
    if (queued !== undefined) Object.assign(queued, fields, { revision }).passed.clear();
  };
  for (const { type, kv } of under(change, "g/ticket/")) {
    const owner = kv.key.startsWith(`${PREFIX}g/ticket/busy/`) ? "busy" : "other";
    update(kv.key, { ticket: type === "put" ? owner : null });
  }
  for (const { type, kv } of under(change, "c/")) {
    update(kv.key, { isClaimed: type === "put" });
    if (type === "delete" && queue.has(messageIdOf(kv.key))) coverage.hit("tasks: wait after a lost claim checked");
  }
}

function under({ events }: Change, prefix: string): Change["events"] {
  return events.filter(({ kv }) => kv.key.startsWith(`${PREFIX}${prefix}`));
}
