/** Limits a client to the prefixes that docs/cluster/security.md lists. A store in memory has no users of its own. */
import type { MemoryStore } from "../../../../src/client/connection/testing/memory-store.ts";
import { prefixRange } from "../../../../src/client/kv/requests.ts";
import type { AuthRegistry } from "../../../../src/server/state-machine/auth/auth.ts";
import { authorize } from "../../../../src/server/state-machine/auth/authorize.ts";
import { Access } from "../../../../src/server/state-machine/auth/change.ts";
import { Grants } from "../../../../src/server/state-machine/auth/grants.ts";
import type { Command } from "../../../../src/server/state-machine/command.ts";
import type { LeaseRegistry } from "../../../../src/server/state-machine/leases.ts";
import type { Version } from "../workflows/version.ts";
import { type Activity, FEATURE_OF } from "./scenario.ts";

export const SERVICE = "shop";
export const DATA = "data/";

/** The one-way trips of a call that opens a window: a read, a grant, a count and a renewal. */
const OPENING_HOPS = 8;

/** The names of the limiters that an activity calls. Its own is the last. */
export function limitersOf({ kind, label, name, others = 0 }: Activity): string[] {
  if (kind === "exhaust") return Array.from({ length: OPENING_HOPS }, (_, hop) => `quota-${label}-${hop}`);
  return [...Array.from({ length: others }, (_, index) => `user-${index}`), name];
}

function prefixesOf(activity: Activity): { readwrite?: string[]; read?: string[] } {
  const { kind, name } = activity;
  const feature = FEATURE_OF[kind];
  if (feature === undefined || activity.isForbidden) return {};
  if (feature === "limiter") return { readwrite: limitersOf(activity).map((each) => `rate/${each}//`) };
  if (kind === "watch") return { read: [`service/${SERVICE}//`] };
  if (kind === "register") return { readwrite: [`service/${SERVICE}//`, "session/"] };
  return { readwrite: [`${feature}/${name}//`, "session/", DATA, `txn/write/${DATA}`], read: ["txn/"] };
}

export function grantsFor(activities: readonly Activity[]): Grants {
  return new Grants(
    activities
      .map(prefixesOf)
      .flatMap(({ readwrite = [], read = [] }) => [
        ...readwrite.map((prefix) => ({ access: Access.readWrite, ...prefixRange(prefix) })),
        ...read.map((prefix) => ({ access: Access.read, ...prefixRange(prefix) })),
      ]),
  );
}

/** Applies a member's rules to each request when it is sent. A refusal takes a round trip. */
export function restrict({ core }: Version, store: MemoryStore, leases: LeaseRegistry, grants: Grants): void {
  const auth = { isEnabled: true, isRoot: () => false, grantsOf: () => grants } as unknown as AuthRegistry;
  // Each version recognizes only its own errors.
  const denied = () =>
    new core.QuorateError("PERMISSION_DENIED", core.GrpcStatus.permissionDenied, "permission denied");
  const permits = (command: Command): boolean => {
    try {
      authorize(auth, leases, "limited", command);
      return true;
    } catch (error) {
      if (error.code !== "PERMISSION_DENIED") throw error;
      return false;
    }
  };
  const checks = {
    range: ({ key, rangeEnd }) => grants.mayRead(key, rangeEnd),
    put: (request) => permits({ type: "put", request }),
    deleteRange: (request) => permits({ type: "deleteRange", request }),
    txn: (request) => permits({ type: "txn", request }),
    revokeLease: (id) => permits({ type: "leaseRevoke", id }),
    keepLeaseAlive: (id) => permits({ type: "leaseRevoke", id }),
  };
  for (const [method, isPermitted] of Object.entries(checks)) {
    const send = store[method].bind(store);
    store[method] = (request, ...rest) =>
      isPermitted(request)
        ? send(request, ...rest)
        : new Promise((_, reject) => store.clock.after(2 * store.faults.latencyMs(), () => reject(denied())));
  }
  const watch = store.watch.bind(store);
  store.watch = (request, options) => {
    if (!grants.mayRead(request.key, request.rangeEnd)) throw denied();
    return watch(request, options);
  };
}
