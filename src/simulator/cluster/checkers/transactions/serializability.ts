/**
 * As if one after the other: no circle of committed transactions in which each depends on the one before. One depends on
 * another that wrote what it read (or wrote over), and on one that read what it wrote over. The vaults keep what they have
 * promised locked as stores do, so that this holds over all places.
 */
import type { TransactionChecker, Transfer } from "../../transactions/history.ts";
import { violation } from "../describe.ts";
import { type Book, booksOf } from "./commits.ts";
import { transferText } from "./describe.ts";

const NAME = "transactions are serializable";

/** Why the transaction `to` comes after another one. */
interface Dependency {
  readonly to: string;
  readonly why: string;
}

export const serializability: TransactionChecker = {
  name: NAME,
  source: "docs/guide/transactions.md; Adya 1999, PL-3 (nothing uncommitted is read, no circle of direct dependencies)",
  check(history, truth) {
    const books = booksOf(history, truth);
    const written = new Set(books.flatMap(({ commits }) => commits.map(({ name }) => name)));
    const committed = new Map(
      history.transfers
        .filter(({ name, told }) => told === "committed" || written.has(name))
        .map((transfer) => [transfer.name, transfer]),
    );
    for (const transfer of committed.values()) {
      const dirty = transfer.reads.find(({ by }) => by !== null && by !== transfer.name && !written.has(by));
      if (dirty === undefined) continue;
      const { account, place, by } = dirty;
      return violation(NAME, `${transferText(transfer)} read ${account} of ${place} from ${by}, which never committed`);
    }
    const circle = circleIn(dependenciesOf(books, committed));
    if (circle === null) return null;
    const lines = circle.map(({ to, why }) => `${why}: then ${transferText(committed.get(to) as Transfer)}`);
    return violation(NAME, "each of these comes after the one before, and the first after the last", lines);
  },
};

function dependenciesOf(books: readonly Book[], committed: ReadonlyMap<string, Transfer>): Map<string, Dependency[]> {
  const found = new Map([...committed.keys()].map((name): [string, Dependency[]] => [name, []]));
  const depends = (from: string | undefined, to: string | undefined, why: string): void => {
    if (from !== undefined && to !== undefined && from !== to) found.get(from)?.push({ to, why });
  };
  /** Of each account, who wrote it after whom; "": in the beginning. */
  const next = new Map<string, Map<string, string>>();
  for (const { place, commits } of books) {
    const last = new Map<string, string>();
    for (const { name, writes } of commits) {
      for (const account of writes.keys()) {
        const where = `${account} of ${place}`;
        const before = last.get(account) ?? "";
        last.set(account, name);
        next.set(where, (next.get(where) ?? new Map<string, string>()).set(before, name));
        depends(before, name, `it has written over ${where}`);
      }
    }
  }
  for (const { name, reads } of committed.values()) {
    for (const { place, account, by } of reads) {
      const where = `${account} of ${place}`;
      // What it had written itself.
      if (by === name) continue;
      if (by !== null) depends(by, name, `it has read ${where}`);
      depends(name, next.get(where)?.get(by ?? ""), `it has written over what was read of ${where}`);
    }
  }
  return found;
}

/** Null: there is none. */
function circleIn(dependencies: ReadonlyMap<string, readonly Dependency[]>): readonly Dependency[] | null {
  const over = new Set<string>();
  for (const first of dependencies.keys()) {
    // Depth first, with the way that led here.
    const way: { readonly came: Dependency; at: number }[] = [];
    const onWay = new Map<string, number>();
    const enter = (came: Dependency): void => {
      onWay.set(came.to, way.length);
      way.push({ came, at: 0 });
    };
    if (!over.has(first)) enter({ to: first, why: "" });
    for (let here = way.at(-1); here !== undefined; here = way.at(-1)) {
      const { to } = here.came;
      const dependency = dependencies.get(to)?.[here.at++];
      if (dependency === undefined) {
        over.add(to);
        onWay.delete(to);
        way.pop();
        continue;
      }
      const before = onWay.get(dependency.to);
      if (before !== undefined) return [...way.slice(before + 1).map(({ came }) => came), dependency];
      if (!over.has(dependency.to)) enter(dependency);
    }
  }
  return null;
}
