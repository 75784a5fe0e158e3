/**
 * Reads the balances from the two stores. It takes no locks, so watching the bank does not delay its transfers.
 *
 * The stores are read at different moments, so a transfer may be in only one of them. But each store writes a booking
 * atomically with its balance, so the difference between their bookings is exactly the money that the balances miss.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Store } from "quorate";
import { ACCOUNTS, type Booking, OPENING_BALANCE, SERVICES, type Service, serviceOf, TOTAL } from "../app/model.ts";
import { query } from "./storage.ts";

const WAIT_MS = 3_000;
const PAGE_KEYS = 2_000;

/** One store at one moment. */
export interface Books {
  /** By key. An account without a transfer has none. */
  readonly balances: Readonly<Record<string, number>>;
  /** The booked transfers from east to west, minus those from west to east. */
  readonly westward: number;
}
export type ReadBooks = () => Promise<Books>;

export interface Balances {
  /** The balances plus `inTransit`. Null if a store did not respond. */
  readonly total: number | null;
  readonly expected: number;
  /** Debited but not yet credited, minus credited but not yet debited. */
  readonly inTransit: number | null;
  readonly balances: Readonly<Record<Service, Readonly<Record<string, number>> | null>>;
  readonly error?: string;
}

export async function readBalances(readers: Record<Service, ReadBooks>, waitMs: number = WAIT_MS): Promise<Balances> {
  const errors: string[] = [];
  async function read(service: Service): Promise<Books | null> {
    // A slow read continues, so that the next one has less to catch up on.
    const late = sleep(waitMs, `did not respond in ${waitMs / 1_000} s`, { ref: false });
    const books = await Promise.race([readers[service]().catch((error: unknown) => `failed: ${String(error)}`), late]);
    if (typeof books !== "string") return books;
    errors.push(`the store of ${service} ${books}`);
    return null;
  }
  const [east = null, west = null] = await Promise.all(SERVICES.map(read));
  const balances = { east: east && accountsIn("east", east), west: west && accountsIn("west", west) };
  if (east === null || west === null)
    return { total: null, expected: TOTAL, inTransit: null, balances, error: errors.join("; ") };
  const inTransit = east.westward - west.westward;
  const total = Object.values({ ...balances.east, ...balances.west }).reduce((sum, one) => sum + one, inTransit);
  return { total, expected: TOTAL, inTransit, balances };
}

function accountsIn(service: Service, { balances }: Books): Record<string, number> {
  return Object.fromEntries(ACCOUNTS[service].map((name) => [name, balances[`balance/${name}`] ?? OPENING_BALANCE]));
}

export async function openBooks(url: string): Promise<ReadBooks> {
  if (url.startsWith("postgres")) return () => booksInPostgres(url);
  return booksInStore((await connect(url, { connectTimeoutMs: 60_000 })).store);
}

/** Each call fetches only the keys that have changed since an earlier one. */
export function booksInStore(store: Store): ReadBooks {
  let latest = { revision: 0, balances: {} as Record<string, number>, westward: 0 };
  return async () => {
    const books = { ...latest, balances: { ...latest.balances }, revision: 0 };
    const request = {
      // The range holds balance/ and booking/.
      key: "ledger/balance/",
      rangeEnd: "ledger/booking0",
      minModRevision: latest.revision + 1,
      limit: PAGE_KEYS,
      sortOrder: 0,
      sortTarget: 0,
      serializable: false,
      keysOnly: false,
      countOnly: false,
      maxModRevision: 0,
      minCreateRevision: 0,
      maxCreateRevision: 0,
    };
    for (let hasMore = true; hasMore;) {
      const { header, kvs, more } = await store.range({ ...request, revision: books.revision }, { timeoutMs: 30_000 });
      books.revision ||= header.revision;
      hasMore = more;
      for (const { key, value } of kvs) {
        request.key = `${key}\0`;
        if (key.startsWith("ledger/balance/")) books.balances[key.slice("ledger/".length)] = Number(value);
        else books.westward += westwardOf(JSON.parse(value) as Booking);
      }
    }
    if (books.revision > latest.revision) latest = books;
    return books;
  };
}

function westwardOf({ status, from, amount }: Booking): number {
  if (status !== "booked") return 0;
  return serviceOf(from) === "east" ? amount : -amount;
}

/** One statement, so that both parts come from one snapshot. */
const BOOKS = `select
  (select coalesce(jsonb_object_agg(key, value), '{}') from ledger where key like 'balance/%' and value is not null) as balances,
  (select coalesce(sum((value->>'amount')::float8 * case when value->>'from' = any('{${ACCOUNTS.east.join()}}') then 1 else -1 end), 0)
     from ledger where key like 'booking/%' and value->>'status' = 'booked') as westward`;

async function booksInPostgres(url: string): Promise<Books> {
  return (await query<Books>(url, BOOKS))[0] as Books;
}
