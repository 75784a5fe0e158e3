/** Applies an action to many items, a batch at a time, and reports those that it did not change. */
import { type ReactNode, useState } from "react";
import type { SkippedTask } from "../../../work/operations.ts";
import { ApiError, describeFailure } from "../api.ts";
import { formatCount } from "../format.ts";
import { keepingPageOpen } from "../leaving.ts";
import { Notice } from "./content.tsx";

export interface Skip<Item> extends Omit<SkippedTask, "id"> {
  readonly item: Item;
}

export interface Outcome<Item> {
  readonly changed: number;
  /** How many the action had already happened to. */
  readonly needless: number;
  readonly failures: readonly Skip<Item>[];
}

/** Changes a batch, and returns the items that it has skipped. */
export type ChangeBatch<Item> = (batch: readonly Item[]) => Promise<readonly Skip<Item>[]>;

const CHANGED = { kind: "changed", reason: "it has changed since it was selected, or no longer exists" } as const;
export const NOT_ATTEMPTED = { kind: "refused", reason: "not attempted" } as const;
const FIRST_LISTED = 10;
const MORE_LISTED = 200;

/** @param proceeds gets the outcome so far before each batch, and returns false to stop */
export async function applyToBatches<Item>(
  batches: readonly (readonly Item[])[],
  change: ChangeBatch<Item>,
  proceeds: (outcome: Outcome<Item>) => boolean = () => true,
): Promise<Outcome<Item>> {
  const outcome = { changed: 0, needless: 0, failures: [] as Skip<Item>[] };
  let isDisconnected = false;
  for (const batch of batches) {
    if (!proceeds(outcome)) break;
    const allFor = (skip: Omit<Skip<Item>, "item">): Skip<Item>[] => batch.map((item) => ({ item, ...skip }));
    // Each further batch would wait for its own timeout.
    const skips = isDisconnected
      ? allFor(NOT_ATTEMPTED)
      : await change(batch).catch((error: unknown) => {
          isDisconnected = error instanceof ApiError && error.isDisconnected;
          const isChanged = error instanceof ApiError && (error.status === 404 || error.code === "CONFLICT");
          return allFor(isChanged ? CHANGED : { kind: "refused", reason: describeFailure(error) });
        });
    const failures = skips.filter(({ kind }) => kind !== "needless");
    outcome.changed += batch.length - skips.length;
    outcome.needless += skips.length - failures.length;
    outcome.failures.push(...failures);
  }
  return outcome;
}

/** For a route that takes one item. The items keep their order, as replayed messages must. */
export function oneByOne<Item>(
  change: (item: Item) => Promise<unknown>,
): (items: readonly Item[]) => Promise<Outcome<Item>> {
  return (items) =>
    keepingPageOpen(() =>
      applyToBatches(
        items.map((item) => [item]),
        async (batch) => {
          for (const item of batch) await change(item);
          return [];
        },
      ),
    );
}

/** Completes a sentence such as "Retried 2 tasks". */
export function describeRest({ changed, needless, failures }: Outcome<unknown>): string {
  const total = formatCount(changed + needless + failures.length);
  const already =
    needless > 0 ? `. A parent or another client had already done that for ${formatCount(needless)} more` : "";
  return already + (failures.length > 0 ? `. ${formatCount(failures.length)} of ${total} did not succeed` : "");
}

export function FailureReport<Item>({
  summary,
  failures,
  nameOf,
  onDismiss,
}: {
  summary: string;
  failures: readonly Skip<Item>[];
  nameOf: (item: Item) => ReactNode;
  onDismiss: () => void;
}): ReactNode {
  const [listed, setListed] = useState(FIRST_LISTED);
  return (
    <div className="selection-report">
      <Notice tone="bad">
        {summary}:
        <ul>
          {[...failures.slice(0, listed).entries()].map(([at, { item, reason }]) => (
            <li key={at}>
              <span className="mono">{nameOf(item)}</span>: {reason}
            </li>
          ))}
        </ul>
        <div className="row">
          {failures.length > listed && (
            <button type="button" onClick={() => setListed(listed + MORE_LISTED)}>
              Show more
            </button>
          )}
          <button type="button" onClick={onDismiss}>
            Dismiss
          </button>
        </div>
      </Notice>
    </div>
  );
}
