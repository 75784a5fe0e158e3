/** Defines the types, validation and stored encoding of service instances. */

import { invalidArgument } from "../../../shared/arguments/check.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import { checkNodes, type PlacementNode } from "../../placement/placement.ts";

/**
 * - `up`: accepts requests.
 * - `down`: a health check is failing or has not passed yet.
 * - `draining`: finishes requests in flight and receives no new ones.
 * - `maintenance`: deliberately taken out of service, with a reason.
 */
export type InstanceState = "up" | "down" | "draining" | "maintenance";

/** The details that a service instance registers with. */
export interface InstanceDescription {
  readonly service: string;
  /** An ID that is unique within the service. Default: a new random ID. */
  readonly id?: string;
  /** An IP address or host name. */
  readonly address: string;
  /** The port number, from 1 to 65535. */
  readonly port: number;
  /** The instance's relative share of requests. Above 0, at most 1,000. Default 1. */
  readonly weight?: number;
  /** The instance's location, such as a rack or data centre. */
  readonly zone?: string;
  readonly tags?: readonly string[];
  readonly metadata?: Readonly<Record<string, string>>;
}

/** The fields that can be updated while an instance is registered. */
export type InstanceChange = Pick<InstanceDescription, "weight" | "zone" | "tags" | "metadata">;

/** A registered service instance. */
export interface Instance extends PlacementNode {
  readonly service: string;
  readonly id: string;
  readonly address: string;
  readonly port: number;
  readonly weight: number;
  readonly zone?: string;
  readonly tags: readonly string[];
  readonly metadata: Readonly<Record<string, string>>;
  readonly state: InstanceState;
  /** Why the instance is not `up`. May be empty. */
  readonly reason: string;
  /** The lease ID of the session that registered the instance. */
  readonly lease: LeaseId;
  /** The fencing token, greater than that of every previous registration with this ID. */
  readonly fence: bigint;
}

/** Selects instances by tag, zone and state. */
export interface InstanceFilter {
  /** Matches instances that have all of these tags. */
  readonly tags?: readonly string[];
  readonly zone?: string;
  /** The states to match. Default: only `up`. */
  readonly states?: readonly InstanceState[] | "all";
}

/** The stored form of an instance: its description, with defaults filled in, and its state. */
export type InstanceRecord = Required<Omit<InstanceDescription, "service" | "id" | "zone">> &
  Pick<InstanceDescription, "zone"> &
  Pick<Instance, "state" | "reason">;

/** @throws QuorateError `INVALID_ARGUMENT` naming the invalid field */
export function checkDescription(id: string, { service, address, port, ...rest }: InstanceDescription): void {
  const { weight, zone, tags = [], metadata = {} } = rest;
  const label = `instance ${JSON.stringify(id)} of service ${JSON.stringify(service)}`;
  if (typeof address !== "string" || !/^[^\s/]+$/.test(address)) {
    throw invalidArgument(`the address of ${label} is not valid: use an IP address or a host name`);
  }
  if (!Number.isInteger(port) || port < 1 || port > 65_535) {
    throw invalidArgument(`the port of ${label} is ${String(port)}: use an integer from 1 to 65535`);
  }
  checkNodes([{ id, ...(weight === undefined ? {} : { weight }) }]);
  if (zone !== undefined && (typeof zone !== "string" || zone === "")) {
    throw invalidArgument(`the zone of ${label} is ${JSON.stringify(zone)}: use a non-empty string, or omit it`);
  }
  if (!Array.isArray(tags) || tags.some((tag) => typeof tag !== "string" || tag === "")) {
    throw invalidArgument(`the tags of ${label} are ${JSON.stringify(tags)}: use an array of non-empty strings`);
  }
  for (const [name, value] of Object.entries(metadata)) {
    if (typeof value !== "string") {
      throw invalidArgument(`metadata ${JSON.stringify(name)} of ${label} is ${JSON.stringify(value)}: use a string`);
    }
  }
}

/** Returns the address without the brackets that an IPv6 address has in `url.hostname`. */
export function hostOf({ address }: Pick<Instance, "address">): string {
  return /^\[(.*:.*)\]$/.exec(address)?.[1] ?? address;
}

/** Returns `host:port`, with an IPv6 address in brackets. */
export function endpointOf(instance: Pick<Instance, "address" | "port">): string {
  const host = hostOf(instance);
  return `${host.includes(":") ? `[${host}]` : host}:${instance.port}`;
}

/**
 * Returns true if the address is an IP address without a zone index, or a well-formed host name. The registry can also
 * hold malformed addresses, such as `10.0.0.1:80`, which DNS responses and templates skip.
 */
export function isUsableAddress(address: string): boolean {
  if (address.includes(":")) return /^[\da-f:.]+$/i.test(address) && URL.canParse(`http://[${address}]`);
  if (/^(?:(?:25[0-5]|(?:2[0-4]|1\d|[1-9])?\d)(?:\.(?!$)|$)){4}$/.test(address)) return true;
  const name = address.replace(/\.$/, "");
  // A name that ends in a number is a malformed IPv4 address.
  return (
    name.length <= 253 &&
    !/(?:^|\.)\d{1,3}$/.test(name) &&
    name.split(".").every((label) => /^\w[\w-]{0,62}$/.test(label))
  );
}

/**
 * @param number the record's version, which makes each write's value distinct. Stored as the JSON field `number`.
 * @param firstFence the registration's first fencing token, once it has had to register again
 */
export function encodeRecord(record: InstanceRecord, number: number, firstFence?: string): string {
  return JSON.stringify({ ...record, number, firstFence });
}

/** Returns null if the text is not a valid instance record. */
export function decodeRecord(text: string): InstanceRecord | null {
  try {
    const read = JSON.parse(text) as Omit<InstanceDescription, "service"> & Pick<Instance, "state" | "reason">;
    const { address, port, weight = 1, zone, tags = [], metadata = {}, state, reason } = read;
    const description = {
      service: "?",
      address,
      port,
      weight,
      tags,
      metadata,
      ...(zone === undefined ? {} : { zone }),
    };
    checkDescription("?", description);
    if (!STATES.includes(state) || typeof reason !== "string") return null;
    return { address, port, weight, tags, metadata, state, reason, ...(zone === undefined ? {} : { zone }) };
  } catch {
    return null;
  }
}

const STATES: readonly InstanceState[] = ["up", "down", "draining", "maintenance"];

export function matchesFilter(instance: Instance, { tags = [], zone, states = ["up"] }: InstanceFilter): boolean {
  if (zone !== undefined && instance.zone !== zone) return false;
  if (states !== "all" && !states.includes(instance.state)) return false;
  return tags.every((tag) => instance.tags.includes(tag));
}
