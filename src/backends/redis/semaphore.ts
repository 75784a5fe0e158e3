import type { LockDriver } from "../../client/drivers/driver.ts";
import { readContenders } from "./contenders.ts";
import type { Context } from "./context.ts";
import { keyOf } from "./keys.ts";
import { QueueEntry, type Resource } from "./queue-entry.ts";
import { PERMIT_CONTENDERS } from "./scripts/contenders.ts";
import { ACQUIRE_PERMITS, RELEASE_PERMITS, RENEW_PERMITS } from "./scripts/semaphore.ts";

/** Returns the scripts and key of the semaphore or election stored at `key`. */
export function permitsAt(key: string): Resource {
  return { keys: [key], acquire: ACQUIRE_PERMITS, renew: RENEW_PERMITS, release: RELEASE_PERMITS };
}

/** Returns the driver of a FIFO semaphore with weighted permits. */
export function semaphoreDriver(context: Context, name: string, limit: number): LockDriver {
  const resource = permitsAt(keyOf(context.connection.keyPrefix, "semaphore", name));
  return {
    claim: (request) =>
      new QueueEntry(context, resource, request, [request.value, String(request.permits), String(limit)]),
    contenders: () => readContenders(context.connection, PERMIT_CONTENDERS, resource.keys),
  };
}
