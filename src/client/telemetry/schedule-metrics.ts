/** Reports overdue and missed schedules. They are read from the store, so no scheduler needs to run. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { CallOptions } from "../connection/store.ts";
import { messageOf } from "../context/error-message.ts";
import { MAX_NAMES, type Sample } from "./instruments.ts";
import { type Client, COLLECTION } from "./queue-depth.ts";

/** Yields samples in pages, and throws if it cannot read all schedules. */
type Source = (options: CallOptions) => AsyncIterable<readonly Sample[]>;

const sources = new WeakMap<Client, Source>();

export function rememberSchedules(client: Client, source: Source): void {
  sources.set(client, source);
}

export async function readSchedules(clients: readonly Client[], warn: (message: string) => void): Promise<Sample[]> {
  const samples: Sample[] = [];
  let unreadable = 0;
  const reads = clients.map(async (client) => {
    try {
      for await (const page of sources.get(client)?.(COLLECTION) ?? []) samples.push(...page);
    } catch (error) {
      // A worker needs no access to the schedules.
      if (error instanceof QuorateError && error.status === GrpcStatus.permissionDenied) return;
      unreadable = 1;
      warn(`metrics omit schedules: ${messageOf(error)}`);
    }
  });
  await Promise.all(reads);
  samples.sort((a, b) => a[2] - b[2]);
  return [
    ...firstSeries(samples.toReversed(), "quorate.schedule.overdue"),
    ...firstSeries(samples, "quorate.schedule.last_missed.age"),
    ["quorate.schedule.unreadable", {}, unreadable],
  ];
}

/** @param samples the worst first, so that the limit hides no alert */
function firstSeries(samples: readonly Sample[], metric: Sample[0]): Sample[] {
  const series = Map.groupBy(
    samples.filter(([name]) => name === metric),
    ([, attributes]) => JSON.stringify(attributes),
  );
  return [...series.values()].slice(0, MAX_NAMES).flatMap((same) => same.slice(0, 1));
}
