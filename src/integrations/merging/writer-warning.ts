/** Warns of a key or counter that has collected many writers. Their entries are never removed. */
import { logOf } from "../../shared/arguments/warning.ts";
import type { Site } from "./site.ts";

const MANY_WRITERS = 1_000;

export function warnOfManyWriters(site: Site, description: string, writers: number): void {
  if (writers < MANY_WRITERS) return;
  logOf(site.kv.store.clock).warnOnce(
    `${description} has ${writers} writers, one for each client that has written it, and keeps them all: write from long-lived clients, or start a new name for each period`,
    "QUORATE_REPLICA_WRITERS",
    description,
  );
}
