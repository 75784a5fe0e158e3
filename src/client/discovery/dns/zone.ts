/**
 * Resolves a DNS question to records, given the registered instances. Performs no IO.
 *
 *     shop.service.quorate         A, AAAA   addresses of the instances that are up
 *     shop.service.quorate         SRV       their ports, with the targets' addresses as additional records
 *     _shop._tcp.quorate           SRV       the same, in the name format of RFC 2782
 *     0a000007.addr.quorate        A, AAAA   the address encoded in the name; the SRV target for an IP address
 *     quorate                      SOA, NS
 *     ns.quorate                   A, AAAA   the address that this server listens on
 *
 * An unknown name, or a service without instances, gets NXDOMAIN. A service that has instances but none that is up gets
 * NOERROR without records. Both responses include the zone's SOA record, whose `minimum` is the negative caching TTL
 * (RFC 2308). Instances registered with a host name appear only in SRV records. Instances whose address cannot be
 * expressed in DNS are omitted.
 */
import { isIPv4, isIPv6 } from "node:net";
import type { Question, Resource } from "dns-packet";
import { hostOf, type Instance, isUsableAddress } from "../registry/instance.ts";

export interface ZoneOptions {
  /** The domain to serve, in lower case and without a trailing dot. */
  readonly domain: string;
  /** The TTL of all records. */
  readonly ttlSeconds: number;
  /** The availability zone of the DNS clients. Instances in this zone get priority in SRV records. */
  readonly zone?: string;
  /**
   * The address of `ns.<domain>`. Undefined if the server listens on all addresses or on one that DNS cannot express.
   */
  readonly serverAddress?: string;
}

/** The response code and records of a response, before encoding. */
export interface Answer {
  readonly rcode: "NOERROR" | "NXDOMAIN" | "REFUSED";
  readonly answers: readonly Resource[];
  readonly authorities: readonly Resource[];
  readonly additionals: readonly Resource[];
}

/** All services at a revision. */
export interface ZoneContent {
  readonly revision: number;
  readonly services: ReadonlyMap<string, readonly Instance[]>;
}

/** SRV priorities for instances in the clients' zone and in other zones. Lower values are preferred. */
const [LOCAL_PRIORITY, REMOTE_PRIORITY] = [0, 1];
/** Scales instance weights (at most 1,000, possibly fractional) to integer SRV weights (at most 65,535). */
const WEIGHT_SCALE = 60;

/**
 * Returns the response code and records for a question.
 * @param randomInt returns a random integer in [0, below). Records are shuffled because most clients use the first one.
 */
export function resolveQuestion(
  question: Question,
  content: ZoneContent,
  options: ZoneOptions,
  randomInt: (below: number) => number,
): Answer {
  const { domain } = options;
  const name = question.name.toLowerCase().replace(/\.$/, "");
  if (name !== domain && !name.endsWith(`.${domain}`)) return REFUSED;
  const labels = name.slice(0, -domain.length).split(".").filter(Boolean);
  const found = find(labels, content, options);
  const soa = soaOf(content, options);
  if (found === null) return { ...NONE, rcode: "NXDOMAIN", authorities: [soa] };
  const records = recordsOf(found, question, options, randomInt);
  if (found.type === "apex") {
    if (wants(question, "SOA")) records.answers.push(soa);
    if (wants(question, "NS")) records.answers.push(record(question.name, "NS", `ns.${domain}`, options));
  }
  const authorities = records.answers.length === 0 ? [soa] : [];
  return { rcode: "NOERROR", answers: records.answers, authorities, additionals: records.additionals };
}

const NONE = { answers: [], authorities: [], additionals: [] } as const;
const REFUSED: Answer = { rcode: "REFUSED", ...NONE };

type ZoneNode =
  | { readonly type: "apex" }
  /** An empty non-terminal: a name that has no records but has names below it. */
  | { readonly type: "folder" }
  | { readonly type: "address"; readonly address: string }
  | { readonly type: "service"; readonly instances: readonly Instance[]; readonly isSrvOnly: boolean };

function find(labels: readonly string[], { services }: ZoneContent, { serverAddress }: ZoneOptions): ZoneNode | null {
  const branch = labels.at(-1);
  // A service's name may have dots in it.
  const name = labels.slice(0, -1).join(".");
  if (branch === undefined) return { type: "apex" };
  if (name === "") {
    if (branch === "ns" && serverAddress !== undefined) return { type: "address", address: serverAddress };
    return ["service", "addr", "_tcp", "ns"].includes(branch) ? { type: "folder" } : null;
  }
  if (branch === "addr") {
    const address = decodeAddressLabel(name);
    return address === null ? null : { type: "address", address };
  }
  if (branch !== "service" && branch !== "_tcp") return null;
  const isSrvOnly = branch === "_tcp";
  const prefix = isSrvOnly ? "_" : "";
  const instances = name.startsWith(prefix) ? findService(services, name.slice(prefix.length)) : undefined;
  if (instances !== undefined) return { type: "service", instances, isSrvOnly };
  // If a service's name lies below this name, report an empty non-terminal. NXDOMAIN would also deny every name below
  // this one (RFC 8020).
  for (const service of services.keys()) if (service.toLowerCase().endsWith(`.${name}`)) return { type: "folder" };
  return null;
}

/** Looks up a service ignoring case, as DNS requires. An exact match is preferred. */
function findService(services: ZoneContent["services"], name: string): readonly Instance[] | undefined {
  const exact = services.get(name);
  if (exact !== undefined) return exact;
  for (const [service, instances] of services) if (service.toLowerCase() === name) return instances;
  return undefined;
}

interface Records {
  readonly answers: Resource[];
  readonly additionals: Resource[];
}

function recordsOf(
  found: ZoneNode,
  question: Question,
  options: ZoneOptions,
  randomInt: (below: number) => number,
): Records {
  const answers: Resource[] = [];
  const additionals: Resource[] = [];
  const { name } = question;
  if (found.type === "address") answers.push(...addressRecord(name, found.address, question, options));
  if (found.type !== "service") return { answers, additionals };
  const up = shuffled(
    found.instances
      .map((instance) => ({ ...instance, address: hostOf(instance) }))
      .filter(({ state, address }) => state === "up" && isUsableAddress(address)),
    randomInt,
  );
  if (!found.isSrvOnly) {
    const seen = new Set<string>();
    for (const { address } of up) {
      if (!seen.has(address)) answers.push(...addressRecord(name, address, question, options));
      seen.add(address);
    }
  }
  if (!wants(question, "SRV")) return { answers, additionals };
  const seenTargets = new Set<string>();
  for (const { address, port, weight, zone } of up) {
    const target = targetOf(address, options);
    const priority = options.zone === undefined || zone === options.zone ? LOCAL_PRIORITY : REMOTE_PRIORITY;
    const data = { priority, weight: Math.max(1, Math.round(weight * WEIGHT_SCALE)), port, target };
    answers.push(record(name, "SRV", data, options));
    if (!seenTargets.has(target))
      additionals.push(...addressRecord(target, address, { name: target, type: "ANY" }, options));
    seenTargets.add(target);
  }
  return { answers, additionals };
}

function wants({ type }: Question, wanted: string): boolean {
  return type === wanted || type === "ANY";
}

function record(name: string, type: string, data: unknown, { ttlSeconds }: ZoneOptions): Resource {
  return { name, type, ttl: ttlSeconds, data };
}

function addressRecord(name: string, address: string, question: Question, options: ZoneOptions): Resource[] {
  const type = isIPv4(address) ? "A" : isIPv6(address) ? "AAAA" : null;
  return type !== null && wants(question, type) ? [record(name, type, address, options)] : [];
}

function soaOf({ revision }: ZoneContent, options: ZoneOptions): Resource {
  const { domain, ttlSeconds } = options;
  const data = {
    mname: `ns.${domain}`,
    rname: `hostmaster.${domain}`,
    // Serial numbers have 32 bits and wrap around (RFC 1982).
    serial: revision % 2 ** 32,
    refresh: 3_600,
    retry: 600,
    expire: 86_400,
    minimum: ttlSeconds,
  };
  return record(domain, "SOA", data, options);
}

/**
 * Returns the SRV target for an address. An IP address is hex-encoded under `addr.<domain>`; a host name is returned
 * unchanged.
 */
function targetOf(address: string, { domain }: ZoneOptions): string {
  if (isIPv4(address)) {
    const bytes = address.split(".").map((part) => Number(part).toString(16).padStart(2, "0"));
    return `${bytes.join("")}.addr.${domain}`;
  }
  return isIPv6(address) ? `${groupsOf(address).join("")}.addr.${domain}` : address;
}

/** Decodes the IP address in a hex label. Returns null if the label is not an encoded address. */
function decodeAddressLabel(label: string): string | null {
  if (/^[0-9a-f]{8}$/.test(label)) return (label.match(/../g) ?? []).map((byte) => Number.parseInt(byte, 16)).join(".");
  return /^[0-9a-f]{32}$/.test(label) ? (label.match(/..../g) ?? []).join(":") : null;
}

/** Returns the eight groups of an IPv6 address, as four hex digits each. */
function groupsOf(address: string): string[] {
  // Use the URL parser to canonicalize the address, without its zone index. This converts an embedded IPv4 suffix to
  // hex groups.
  const canonical = new URL(`http://[${address.replace(/%.*$/, "")}]/`).hostname.slice(1, -1);
  const [head = "", tail] = canonical.split("::");
  const left = head.split(":").filter(Boolean);
  const right = (tail ?? "").split(":").filter(Boolean);
  const gap = tail === undefined ? 0 : 8 - left.length - right.length;
  return [...left, ...Array.from({ length: gap }, () => "0"), ...right].map((group) => group.padStart(4, "0"));
}

function shuffled<T>(items: readonly T[], randomInt: (below: number) => number): T[] {
  const result = [...items];
  for (let i = result.length - 1; i > 0; i--) {
    const j = randomInt(i + 1);
    [result[i], result[j]] = [result[j] as T, result[i] as T];
  }
  return result;
}
