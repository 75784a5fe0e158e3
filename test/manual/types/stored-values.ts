/**
 * Type tests of `Stored`. `npm run types` checks this file; it is never run. `StoredClasses` is tested in
 * `scripts/package/app/stored-classes.ts`, because a declaration here would reach the API reference.
 */
import type { Stored } from "quorate";
import { type Same, typeOf } from "./type-of.ts";

declare function keeps<T>(same: Same<Stored<T>, T>): void;
declare function becomes<T, Expected>(same: Same<Stored<T>, Expected>): void;

declare class Money {
  readonly digits: number[];
  plus(other: Money): Money;
  toJSON(): string;
}

// Plain data keeps its own type.
declare const brand: unique symbol;
type OrderId = string & { readonly [brand]: "OrderId" };
declare enum Color {
  red = "red",
  blue = "blue",
}
interface Order {
  readonly id: OrderId;
  note?: string;
  paidAt: Date | null;
  lines: readonly { sku: `sku-${number}`; color: Color; cents: bigint }[];
  extra: unknown;
}
keeps<Order>(true);
keeps<Order | null | undefined>(true);
keeps<OrderId>(true);
keeps<(number & { __brand: "Cents" })[]>(true);
keeps<Order & { readonly [brand]: "Checked" }>(true);
keeps<string[] & { readonly __brand: "Sorted" }>(true);
keeps<Date & { readonly [brand]: "Due" }>(true);
keeps<{ ok: true; value: number } | { ok: false; error: Error }>(true);
keeps<[name: string, count?: number, ...rest: boolean[]]>(true);
keeps<Map<OrderId, ReadonlySet<Date>>>(true);
keeps<{ bytes: Buffer; floats: Float32Array; buffer: ArrayBuffer; view: DataView }>(true);
keeps<Record<string, Order>>(true);
keeps<Record<string, never>>(true);
keeps<{ a?: never; b: undefined; c: null }>(true);
keeps<AggregateError>(true);
keeps<{ path: PropertyKey[]; message: string }[]>(true);
keeps<unknown>(true);
keeps<unknown[]>(true);
keeps<object>(true);
keeps<void>(true);
keeps<never>(true);
type Any = ReturnType<typeof JSON.parse>;
keeps<Any>(true);
keeps<[Any, Date, ...unknown[]]>(true);
keeps<Any[] & { readonly __brand: "Rows" }>(true);
keeps<{ body: Any; rows: Any[]; byName: Record<string, Any> }>(true);

// An instance is its JSON, wherever it is.
becomes<Money, string>(true);
becomes<Money | null, string | null>(true);
becomes<Money[], string[]>(true);
becomes<[Any, Money], [Any, string]>(true);
becomes<{ pair: readonly [unknown, Money?] }, { pair: readonly [unknown, string?] }>(true);
becomes<[Money, ...unknown[]], [string, ...unknown[]]>(true);
becomes<readonly Money[], readonly string[]>(true);
becomes<readonly [Money, Date], readonly [string, Date]>(true);
becomes<[Money, ...Money[]], [string, ...string[]]>(true);
becomes<[first?: Money], [first?: string]>(true);
becomes<Map<Money, Set<Money>>, Map<string, Set<string>>>(true);
becomes<ReadonlyMap<Any, ReadonlySet<Money>>, ReadonlyMap<Any, ReadonlySet<string>>>(true);
becomes<Record<string, Money>, Record<string, string>>(true);
becomes<{ fee: Money | string }, { fee: string }>(true);
becomes<URL, string>(true);
becomes<{ [column: string]: Any; fee: Money }, { [column: string]: Any; fee: string }>(true);
becomes<
  { fee: Money; body: Any; extra: unknown; order: Order },
  { fee: string; body: Any; extra: unknown; order: Order }
>(true);

// Optional and readonly fields stay so.
becomes<{ readonly fee?: Money; tip?: Money | null }, { readonly fee?: string; tip?: string | null }>(true);
becomes<{ fee: Money | undefined; none?: never; nil: null }, { fee: string | undefined; none?: never; nil: null }>(
  true,
);
becomes<{ kind: "paid"; fee: Money } | { kind: "free" }, { kind: "paid"; fee: string } | { kind: "free" }>(true);

// Without `toJSON`, it is its public fields.
declare class Account {
  readonly id: OrderId;
  balance: Money;
  // oxlint-disable-next-line eslint/no-unused-private-class-members -- only its type is tested
  private pin: string;
  onChange?: () => void;
  close(): void;
}
declare class Secret {
  name: string;
  // oxlint-disable-next-line eslint/no-unused-private-class-members -- only its type is tested
  private value: string;
}
becomes<Account, { readonly id: OrderId; balance: string }>(true);
becomes<{ id: number; tag: symbol }, { id: number }>(true);
becomes<Secret, { name: string }>(true);
becomes<{ id: number; tag: symbol; make: typeof Account }, { id: number }>(true);
becomes<{ label: string | (() => string) }, { label: string | undefined }>(true);

// The result of `toJSON` is stored like any other value.
becomes<{ toJSON(key: string): { fee: Money; at: Date } }, { fee: string; at: Date }>(true);
becomes<{ toJSON(): Order | null }, Order | null>(true);
becomes<{ id: number; fee: Money; save(): void; toJSON(): object }, { id: number; fee: string }>(true);
becomes<{ id: number; toJSON(): { name?: string } }, { name?: string }>(true);
becomes<{ id: number; toJSON(): unknown }, unknown>(true);
becomes<{ row: { id: number; toJSON(): Any } }, { row: Any }>(true);
interface Itself {
  id: number;
  toJSON(): this;
}
becomes<Itself, { id: number }>(true);

// A subclass of a built-in type loses what it adds.
becomes<Order[] & { count: number }, Order[]>(true);
becomes<Map<string, number> & { total(): number }, Map<string, number>>(true);
becomes<Date & { withTimeZone(zone: string): Date }, Date | string>(true);
declare const declined: Stored<Error & { fee: Money; isFinal(): boolean }>;
typeOf(declined.fee).is<string>(true);
declined satisfies Error;
// @ts-expect-error An error loses its methods.
declined.isFinal();
becomes<Error & { toJSON(): { status: number } }, Error & { status: number }>(true);
becomes<{ name: string; message: string; toJSON(): string }, string>(true);

// Recursive types.
type Json = string | number | boolean | null | Json[] | { [key: string]: Json };
type List = [Order, List | null];
interface Category {
  parent?: Category;
  children: Category[];
  products: { category: Category; related: Map<string, Category> }[];
}
keeps<Json>(true);
keeps<List>(true);
keeps<Category>(true);
becomes<{ fee: Money; meta: Json; category: Category }, { fee: string; meta: Json; category: Category }>(true);
interface Part {
  price: Money;
  parts?: Part[];
}
declare const part: Stored<Part>;
typeOf(part.parts?.[0]?.parts?.[0]?.parts?.[0]?.price).is<string | undefined>(true);
type Amounts = Money | Amounts[] | { [key: string]: Amounts };
type Texts = string | Texts[] | { [key: string]: Texts };
declare const amounts: Stored<Amounts>;
amounts satisfies Texts;

// An instance is found below many levels of one generic type.
interface Page<Item> {
  items: Item[];
}
declare const pages: Stored<Page<Page<Page<Page<Page<Page<Money>>>>>>>;
typeOf(pages.items.at(0)?.items[0]?.items[0]?.items[0]?.items[0]?.items).is<string[] | undefined>(true);
