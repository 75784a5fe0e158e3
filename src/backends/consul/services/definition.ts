/**
 * Defines how an instance is stored: as a Consul service with two TTL checks. `service:ID` passes while the process is
 * alive, and `service:ID:state` passes while the instance is up. The state and its reason are in `Meta`, because an
 * agent delays changes of a check's output by minutes.
 */

import type { InstanceDescription } from "../../../client/discovery/registry/instance.ts";
import type { LocalInstance } from "../../../client/discovery/registry/local-instance.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import * as is from "../../../shared/arguments/rules.ts";

export const META_PREFIX = "quorate-";
export const META = {
  id: "quorate-id",
  owner: "quorate-owner",
  weight: "quorate-weight",
  zone: "quorate-zone",
  state: "quorate-state",
  reason: "quorate-reason",
} as const;

const MAX_METADATA_ENTRIES = 64 - Object.keys(META).length;
const MAX_VALUE_BYTES = 512;

/**
 * Returns the instance's Consul service ID. Consul's IDs ignore case and are shared by all services of a node, whereas
 * Quorate's are case-sensitive and per service.
 */
export function serviceIdOf({ service, id }: LocalInstance): string {
  const escaped = (text: string): string =>
    text.replace(/[^a-z0-9._-]/gu, (character) => Buffer.from(character).toString("hex").replace(/../g, "~$&"));
  return `${escaped(service.toLowerCase())}:${escaped(id)}`;
}

export function checkIdsOf(serviceId: string): { readonly alive: string; readonly state: string } {
  return { alive: `service:${serviceId}`, state: `service:${serviceId}:state` };
}

/**
 * Whether a name can be used in a URL path. Consul redirects paths that are not normalized, and rejects unprintable
 * ones.
 */
export function fitsInPath(name: string): boolean {
  return !/^\/|\/\/|(?:^|\/)\.\.?(?:\/|$)|(?! )[\p{C}\p{Z}]/u.test(name);
}

export function pathOf(endpoint: string, name: string): string {
  if (fitsInPath(name)) return `${endpoint}/${encodeURIComponent(name)}`;
  throw invalidArgument(
    `Consul cannot look up ${describe(name)}: use printable characters, and no empty, "." or ".." segment before or after a "/"`,
  );
}

export function healthPath(service: string): string {
  is.nameOf("service")(service, "services", "service");
  return pathOf("health/service", service);
}

/** @throws QuorateError `INVALID_ARGUMENT` if a field exceeds Consul's limits */
export function checkLimits({ id, label }: LocalInstance, { zone = "", metadata = {} }: InstanceDescription): void {
  const checkSize = (field: string, value: string): void => {
    const size = Buffer.byteLength(value);
    if (size > MAX_VALUE_BYTES)
      throw invalidArgument(`${field} of ${label} is ${size} bytes, limit on Consul is ${MAX_VALUE_BYTES}: shorten it`);
  };
  checkSize("the id", id);
  checkSize("the zone", zone);
  const entries = Object.entries(metadata);
  if (entries.length > MAX_METADATA_ENTRIES)
    throw invalidArgument(
      `${label} has ${entries.length} metadata entries, limit on Consul is ${MAX_METADATA_ENTRIES}: remove some`,
    );
  for (const [key, value] of entries) {
    if (!/^(?!consul-|quorate-)[\w-]{1,128}$/.test(key)) {
      throw invalidArgument(
        `metadata key ${describe(key)} of ${label} is not valid on Consul: use up to 128 letters, digits, "_" and "-", without the prefix "consul-" or "quorate-"`,
      );
    }
    checkSize(`metadata ${describe(key)}`, value);
  }
}

/** Returns the request body for `agent/service/register`. New checks start as critical. */
export function definitionOf(local: LocalInstance, owner: string, ttlMs: number): object {
  const { address, port, weight, zone, tags, metadata, state, reason } = local.record;
  const serviceId = serviceIdOf(local);
  const checks = checkIdsOf(serviceId);
  const { read: fitting } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_VALUE_BYTES));
  return {
    ID: serviceId,
    Name: local.service,
    Address: address,
    Port: port,
    Tags: tags,
    Weights: { Passing: Math.ceil(weight), Warning: 1 },
    Meta: {
      ...metadata,
      [META.id]: local.id,
      [META.owner]: owner,
      [META.weight]: String(weight),
      [META.zone]: zone,
      [META.state]: state,
      [META.reason]: reason.slice(0, fitting),
    },
    Checks: [
      { CheckID: checks.alive, Name: "Quorate heartbeat", TTL: `${ttlMs}ms`, DeregisterCriticalServiceAfter: "1m" },
      // This check is updated only when the state changes, so it must never expire.
      { CheckID: checks.state, Name: "Quorate state", TTL: "876000h" },
    ],
  };
}
