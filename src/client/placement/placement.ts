/**
 * Maps keys to nodes. Every machine with the same list of nodes computes the same mapping, and few keys move when a
 * node is added or removed.
 *
 * `ring.ts`, `rendezvous.ts` and `jump.ts` implement the `Placement` interface, and `replicas.ts` and `bounded-load.ts`
 * work with any of them. This module is pure: it does not know what a node represents or whether it is alive.
 */

import { invalidArgument, type Rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";

/** A node that owns keys or receives calls. */
export interface PlacementNode {
  readonly id: string;
  /** The node's relative share of keys. Above 0, at most 1,000. Default 1. */
  readonly weight?: number;
  /** The node's location, such as a rack or data centre. Replicas are spread across zones first. */
  readonly zone?: string;
}

/** A key to hash. Strings are encoded as UTF-8. */
export type PlacementKey = string | Uint8Array;

/** A mapping from keys to nodes. */
export interface Placement {
  /** The nodes, sorted by ID. `jump` keeps the order given. */
  readonly nodes: readonly PlacementNode[];
  /** Returns the node that owns the key, or null if there are no nodes. */
  locate(key: PlacementKey): PlacementNode | null;
  /**
   * Yields every node once, in failover order, starting with the key's owner. For `ring` and `rendezvous`, each later
   * node is the one that would own the key if the earlier ones were removed. For `jump` it is not: removing a node
   * can move its keys to any other.
   */
  preference(key: PlacementKey): Iterable<PlacementNode>;
}

/** The maximum weight of a node. It is limited because a ring's number of points is proportional to the weights. */
export const MAX_WEIGHT = 1_000;

export const nodeWeight: Rule = is.numeric(`a number above 0, at most ${MAX_WEIGHT}`, (n) => n > 0 && n <= MAX_WEIGHT);

export const validPlacement: Rule = is.objectWith(
  "the result of ring(), rendezvous() or jump()",
  "nodes",
  "preference",
);

/** Validates a list of nodes. Additional properties are allowed, because nodes are the application's own objects. */
const nodeList = is.listOf(is.objectWith("a node { id, weight?, zone? }", "id"));

/** Validates a zone. Numbers are accepted too, because zones are only compared with each other. */
export const validZone: Rule = (value, call, name) =>
  typeof value === "number" || typeof value === "bigint" ? value : is.string(value, call, name);

export function weightOf({ weight = 1 }: PlacementNode): number {
  // The weight needs converting, because `checkNodes` also accepts a numeric string, such as "2".
  return Number(weight);
}

/** @throws QuorateError `INVALID_ARGUMENT` naming the invalid node */
export function checkNodes<T extends PlacementNode>(nodes: readonly T[], call = "placement"): readonly T[] {
  nodes = nodeList(nodes, call, "nodes");
  const seen = new Set<string>();
  for (const node of nodes) {
    const { id, zone, weight = 1 } = node;
    is.nonEmptyText(id, call, "the id of a node");
    nodeWeight(weight, call, `the weight of node ${JSON.stringify(id)}`);
    validZone(zone || "", call, "the zone of a node");
    if (seen.has(id)) throwInvalidArgument(`two nodes have the id ${JSON.stringify(id)}: ids must be unique`);
    seen.add(id);
  }
  return nodes;
}

/**
 * Sorts nodes by ID, so that the order in which they joined does not matter. Compares code units, which is independent
 * of the locale.
 */
export function sortedById(nodes: readonly PlacementNode[]): PlacementNode[] {
  return [...nodes].sort((a, b) => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0));
}

export function throwInvalidArgument(message: string): never {
  throw invalidArgument(message);
}
