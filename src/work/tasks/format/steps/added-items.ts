/**
 * The stored form of what a parent knows of its groups. Paths are relative to `steps/<id>/`.
 *
 *     k/children/<type>/<group>   the task has this group; like all markers of children, it outlasts a continuation.
 *                                 Its value is `CANCELLED_GROUP` after `group.cancel()`, and otherwise empty.
 *     w/add/<step>                the cursor of an `add` whose items are stored; it stays when all are submitted
 *     w/add/<step>/<number>       a chunk of those items, until the step is stored
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { Effect } from "../task/effects.ts";
import { type Group, isGroupId } from "../task/group-format.ts";
import { decodeValue, encodeJson } from "../task/record.ts";
import { packItem, unpackArchive } from "./step-archive.ts";
import { type ChildOutcome, PATHS, type StepIdentity } from "./step-format.ts";

export const CANCELLED_GROUP = "cancelled";

/** What the record of an `add` has besides the fields of any step. It is matched by this; see `add-numbers.ts`. */
export interface InGroup {
  /** A legacy record lacks it. */
  readonly group?: GroupCall | undefined;
}

export interface GroupCall {
  readonly name: string;
  /** Counts this group's adds with the step's name, from 1. */
  readonly occurrence: number;
}

/** Tells a parent that its group has settled. It is stored like the outcome of a child. */
export interface GroupReport extends ChildOutcome {
  /** Set if that was at an unknown time up to `at`. */
  readonly isUndated?: true | undefined;
}

export interface AddCursor {
  /** The type of the members, whose codec has encoded the inputs. */
  readonly type: string;
  /** The number of items, and of those that are submitted. */
  readonly count: number;
  readonly submitted: number;
  readonly chunks: number;
  /** Those of the step's function. */
  readonly effects?: readonly Effect[] | undefined;
}

export interface AddedItem<Options> {
  /** Plain JSON. */
  readonly options: Options;
  /** In its stored form. */
  readonly input: unknown;
}

export function cursorPathOf(step: StepIdentity): ByteString {
  return PATHS.adds + PATHS.step(step).slice(PATHS.steps.length);
}

/** Returns what the calls have in common that only their order tells apart. An `add` is matched within its group. */
export function sharedNameOf({ kind, name, group }: Pick<StepIdentity, "kind" | "name"> & InGroup): string {
  return JSON.stringify([kind, name, group?.name]);
}

export function itemPathsOf(step: StepIdentity, chunks: number): ByteString[] {
  return Array.from({ length: chunks }, (_, at) => `${cursorPathOf(step)}/${hex(at, 4)}`);
}

/** The result can be joined with those of the other items. */
export function packAddedItem({ options, input }: AddedItem<unknown>, at: number): ByteString {
  return packItem(String(at), `${encodeJson(options)}\n${input === undefined ? "" : encodeJson(input)}`);
}

/** @throws QuorateError `MALFORMED` */
export function unpackAddedItems<Options>(path: ByteString, packed: ByteString): AddedItem<Options>[] {
  return Array.from(unpackArchive(path, packed).values(), (stored) => {
    const end = stored.indexOf("\n");
    const input = stored.slice(end + 1);
    return {
      options: decodeJson(path, stored.slice(0, end)) as Options,
      input: input === "" ? undefined : decodeValue(path, input),
    };
  });
}

/** Returns the groups that these paths mark. */
export function groupsIn(paths: Iterable<ByteString>): Group[] {
  const groups: Group[] = [];
  for (const path of paths) {
    if (!path.startsWith(PATHS.allChildren)) continue;
    const [type = "", id = ""] = path.slice(PATHS.allChildren.length).split("/").map(decodeURIComponent);
    if (isGroupId(id)) groups.push({ type, id });
  }
  return groups;
}
