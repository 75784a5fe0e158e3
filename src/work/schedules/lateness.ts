/** Reads what the metrics and the incidents report about each schedule. */
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { prefixRange } from "../../client/kv/requests.ts";
import type { Sample } from "../../client/telemetry/instruments.ts";
import { scanRange } from "../tasks/admin/listing/record-scan.ts";
import { nameOf, PREFIX, type StoredSchedule, tryDecodeSchedule } from "./stored-schedule.ts";

const MAX_SCHEDULES = 10_000;
const MAX_BYTES = 16 << 20;

export async function* readLateness(store: Store, options: CallOptions): AsyncGenerator<Sample[], void, undefined> {
  const now = store.clock.wallClock();
  for await (const page of scanSchedules(store, options))
    yield page.flatMap(([name, stored]) => samplesOf(name, stored, now));
}

/**
 * Yields pages of the schedules that can be read, with their names.
 * @throws RangeError after the page that exceeds the limits
 */
export async function* scanSchedules(
  store: Store,
  options: CallOptions,
): AsyncGenerator<(readonly [string, StoredSchedule])[], void, undefined> {
  using ctx = new OperationContext(store.clock, options);
  let [count, bytes] = [0, 0];
  for await (const { kvs } of scanRange(store, prefixRange(PREFIX), {}, () => ctx.callOptions())) {
    yield kvs.flatMap((kv) => {
      const stored = tryDecodeSchedule(kv);
      return stored === null ? [] : [[nameOf(kv.key), stored] as const];
    });
    count += kvs.length;
    for (const { value } of kvs) bytes += value.length;
    if (count > MAX_SCHEDULES || bytes > MAX_BYTES)
      throw new RangeError(
        `read ${count} of ${bytes} bytes, limits are ${MAX_SCHEDULES} and ${MAX_BYTES}; use schedules.list()`,
      );
  }
}

function samplesOf(name: string, { next, droppedAt }: StoredSchedule, now: number): Sample[] {
  const secondsSince = (at: number): number => (at < now ? (now - at) / 1_000 : 0);
  const schedule = { "quorate.schedule.name": name };
  const samples: Sample[] = [["quorate.schedule.overdue", schedule, secondsSince(next ?? now)]];
  for (const reason of ["late", "overlap"] as const) {
    const at = droppedAt?.[reason];
    if (at !== undefined)
      samples.push([
        "quorate.schedule.last_missed.age",
        { ...schedule, "quorate.schedule.reason": reason },
        secondsSince(at),
      ]);
  }
  return samples;
}
