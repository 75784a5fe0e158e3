/** Converts the response of `health/service/NAME` to instances, whichever client registered them. */
import type { Instance } from "../../../client/discovery/registry/instance.ts";
import { byId } from "../../../client/discovery/registry/instance-snapshot.ts";
import { MAX_WEIGHT } from "../../../client/placement/placement.ts";
import { checkIdsOf, META, META_PREFIX } from "./definition.ts";

export interface CatalogService {
  readonly ID: string;
  readonly Address: string;
  readonly Port?: number;
  readonly Tags: readonly string[] | null;
  readonly Meta: Readonly<Record<string, string>> | null;
  readonly Weights?: { readonly Passing: number; readonly Warning: number } | null;
  readonly CreateIndex: number;
}

export interface HealthEntry {
  readonly Node: { readonly Node: string; readonly Address: string };
  readonly Service: CatalogService;
  /** The checks of the service and of its node. */
  readonly Checks: readonly Readonly<Record<"CheckID" | "Name" | "Status" | "Notes" | "Output", string>>[];
}

/** Returns instances sorted by ID, with unique IDs and weights that the balancers accept. */
export function instancesOf(service: string, entries: readonly HealthEntry[] = []): readonly Instance[] {
  const live = entries.filter((entry) => (entry.Service.Port ?? 0) > 0 && !isExpired(entry));
  const heaviest = live.reduce((max, entry) => Math.max(max, weightOf(entry)), 0);
  const instances = new Map<string, Instance>();
  live.sort((a, b) => a.Service.CreateIndex - b.Service.CreateIndex);
  const counts = new Map<string, number>();
  for (const id of live.map(idOf)) counts.set(id, (counts.get(id) ?? 0) + 1);
  for (const entry of live) {
    const id = idOf(entry);
    // IDs that other Consul clients register are unique only within a node, so duplicates get the node's name appended.
    // A Quorate ID appears twice after a move to another agent, and the newest entry wins.
    const unique = counts.get(id) !== 1 && ownerOf(entry.Service) === 0n ? `${id}@${entry.Node.Node}` : id;
    const weight = weightOf(entry) || 1;
    instances.set(unique, {
      service,
      id: unique,
      weight: heaviest > MAX_WEIGHT ? (weight / heaviest) * MAX_WEIGHT : weight,
      ...detailsOf(entry),
    });
  }
  return [...instances.values()].sort(byId);
}

function idOf({ Service }: HealthEntry): string {
  return Service.Meta?.[META.id] || Service.ID;
}

/**
 * Returns the random number that identifies a registration, or 0 for a service that was not registered through Quorate.
 */
export function ownerOf({ Meta }: CatalogService): bigint {
  const owner = Meta?.[META.owner] ?? "";
  return /^[0-9a-f]+$/.test(owner) ? BigInt(`0x${owner}`) : 0n;
}

/**
 * Whether the process or agent of a Quorate-registered instance is gone. Consul removes such an instance only later.
 */
function isExpired({ Service, Checks }: HealthEntry): boolean {
  if (ownerOf(Service) === 0n) return false;
  const statusOf = (id: string): string | undefined => Checks.find(({ CheckID }) => CheckID === id)?.Status;
  return statusOf(checkIdsOf(Service.ID).alive) !== "passing" || statusOf("serfHealth") === "critical";
}

function weightOf({ Service: { Meta, Weights }, Checks }: HealthEntry): number {
  const exact = Number(Meta?.[META.weight]);
  if (exact > 0 && exact <= MAX_WEIGHT) return exact;
  return (Checks.some(({ Status }) => Status === "warning") ? Weights?.Warning : Weights?.Passing) ?? 1;
}

function detailsOf(entry: HealthEntry): Omit<Instance, "service" | "id" | "weight"> {
  const { Address, Port = 0, Tags, Meta, CreateIndex } = entry.Service;
  const zone = Meta?.[META.zone];
  return {
    address: Address || entry.Node.Address,
    port: Port,
    ...(zone ? { zone } : {}),
    tags: Tags ?? [],
    metadata: Object.fromEntries(Object.entries(Meta ?? {}).filter(([key]) => !key.startsWith(META_PREFIX))),
    ...stateOf(entry),
    lease: ownerOf(entry.Service),
    fence: BigInt(CreateIndex),
  };
}

function stateOf(entry: HealthEntry): Pick<Instance, "state" | "reason"> {
  const { Service, Checks } = entry;
  const maintenance = Checks.find(({ CheckID }) => /^_(?:node|service)_maintenance/.test(CheckID));
  if (maintenance !== undefined) return { state: "maintenance", reason: maintenance.Notes };
  const state = Service.Meta?.[META.state];
  if (state === "down" || state === "draining" || state === "maintenance")
    return { state, reason: Service.Meta?.[META.reason] ?? "" };
  const failing = Checks.find(({ Status }) => (Status === "warning" ? weightOf(entry) === 0 : Status !== "passing"));
  if (failing === undefined) return { state: "up", reason: "" };
  return { state: "down", reason: `${failing.Name}: ${failing.Output.trim() || failing.Status}` };
}
